/* The server's settings. One table, config.def, defines the flags, the environment variables, the
 * YAML keys and the help.
 *
 * Precedence is upstream's. A configuration file replaces all flags and variables. Without a file,
 * a flag or a variable overrides the default, and giving both for one setting is an error. */
#ifndef CONFIG_CONFIG_H
#define CONFIG_CONFIG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "os/log_rotate.h"

struct config_list {
    const char **items;
    size_t count;
};

enum config_kind {
    CONFIG_BOOL,
    CONFIG_UINT,
    CONFIG_UINT32,
    CONFIG_INT,
    CONFIG_SIZE,     /* bytes; not in upstream */
    CONFIG_DURATION, /* nanoseconds */
    CONFIG_STRING,
    CONFIG_LIST,
    CONFIG_URLS
};

/* How a flag relates to upstream's server. */
enum config_support {
    CONFIG_SUPPORT_SHARED,         /* both servers act on it */
    CONFIG_SUPPORT_SHARED_IN_FILE, /* upstream has it only as a key of its configuration file */
    CONFIG_SUPPORT_OURS,           /* upstream lacks it */
    CONFIG_SUPPORT_IGNORED         /* upstream's, and without effect here */
};

enum config_origin {
    CONFIG_FROM_DEFAULT,
    CONFIG_FROM_FLAG,
    CONFIG_FROM_VARIABLE,
    CONFIG_FROM_FILE
};

typedef bool config_type_BOOL;
typedef uint64_t config_type_UINT;
typedef uint64_t config_type_UINT32;
typedef int64_t config_type_INT;
typedef uint64_t config_type_SIZE;
typedef int64_t config_type_DURATION;
typedef const char *config_type_STRING;
typedef struct config_list config_type_LIST;
typedef struct config_list config_type_URLS;

enum config_id {
#define FLAG(field, name, kind, def, yaml, section, support, help) CONFIG_##field,
#include "config/config.def"
#undef FLAG
    CONFIG_COUNT
};

struct config {
#define FLAG(field, name, kind, def, yaml, section, support, help) config_type_##kind field;
#include "config/config.def"
#undef FLAG
    enum config_origin origin[CONFIG_COUNT];
    struct config_former_value *former; /* values given under old names: config/former.h */
    struct config_list warnings;        /* to be logged once the log output is open */
    struct arena arena;                 /* holds every string above */
    uint64_t auto_memory_limit;         /* config/size.h; must be set before entering the sandbox */
    bool memory_limit_follows;          /* --memory-limit=auto: the limit follows the cgroup's */
};

/* One row of the table, for help, man page and completion. */
struct config_flag {
    const char *name;
    enum config_kind kind;
    const char *default_text;
    const char *yaml; /* path with ": " between levels; "" for none */
    const char *section;
    enum config_support support;
    const char *help;
    size_t offset; /* of the field in struct config */
};

const struct config_flag *config_flags(void); /* CONFIG_COUNT of them, static */

/* Returns whether the flag exists only on the command line, without a variable or a key. */
bool config_is_command(enum config_id id);

enum config_result { CONFIG_RUN, CONFIG_CHECK, CONFIG_SHOW_HELP, CONFIG_SHOW_VERSION };

/* Parses the command line, then the configuration file or the environment, and validates the
 * result. The caller must call config_deinit() afterwards, even after an error. `*result` is set
 * after an error too, and is never CONFIG_RUN if any argument is --check-config.
 *
 * Owner: borrows `argv` and `envp` for the call. Thread: any.
 * Errors: E_INVAL a flag has bad syntax, or E_NOTFOUND a flag is unknown (the program then prints
 * its usage and exits with 2); E_CONFIG any other invalid setting (exit code 1); E_NOMEM. */
int config_parse(struct config *c, const struct alloc *alloc, int argc, char *const *argv,
                 char *const *envp, enum config_result *result, struct errmsg *em);
void config_deinit(struct config *c);

/* Returns the short usage text that is printed after a usage error, in static storage. */
const char *config_usage_brief(void);
/* Appends the full help: the usage, examples, and all flags with their defaults, by section.
 * Errors: as buf_put(). */
struct buf;
int config_usage(struct buf *out);

/* Splits `text` at commas, and allocates the items in `arena`.
 * Errors: E_NOMEM; E_TOOBIG over 1024 items. */
int config_split(struct arena *arena, const char *text, struct config_list *out);

/* A feature gate. */
struct config_gate_row {
    const char *name;
    const char *stage;   /* "ALPHA" or "BETA" */
    bool on;             /* by default */
    const char *ignored; /* why the gate has no effect here, or NULL */
};
/* Returns gate number `i` in order of name, in static storage, or NULL after the last gate. */
const struct config_gate_row *config_gate_at(size_t i);

/* Returns whether the feature gate `name` is on. An entry for the gate in --feature-gates overrides
 * an entry for its whole stage, which overrides the default. `c` must have been parsed. */
bool config_gate(const struct config *c, const char *name);

/* Returns whether a new member finds the others through DNS or a discovery cluster. */
bool config_discovers(const struct config *c);

/* Parses --log-rotation-config-json. Errors: E_CONFIG, with the message of Go's JSON decoder. */
int config_log_rotation(const struct config *c, struct log_rotation *out, struct errmsg *em);

/* --- shared inside the config files ---------------------------------------------------------- */

/* Sets one setting from text. Errors: as config__bad_value(); E_NOMEM, E_TOOBIG. */
int config__set(struct config *c, enum config_id id, const char *text, enum config_origin origin,
                struct errmsg *em);
/* Adds one item to a list setting. Errors: E_CONFIG too many items; E_NOMEM. */
int config__append(struct config *c, enum config_id id, const char *item, struct errmsg *em);
/* Normalizes all values before they are checked (normalize.c). Errors: E_NOMEM. */
int config__clean(struct config *c);
/* Sorts each list of URLs. Runs after the checks, whose messages quote lists as given. */
void config__sort_urls(struct config *c);
/* Writes upstream's message for an invalid value of a flag, a variable or a file to `em`. Returns
 * E_INVAL for a flag or a default, otherwise E_CONFIG. */
int config__bad_value(enum config_id id, enum config_origin origin, const char *value,
                      const char *why, struct errmsg *em);
/* Reports that both `flag` and its environment variable are set. Returns E_CONFIG. */
int config__shadowed(const char *flag, struct errmsg *em);
/* Returns whether --feature-gates names the gate `name` itself, and not just its stage. */
bool config__gate_is_named(const struct config *c, const char *name);
/* Returns the ID of the flag called `name`, or CONFIG_COUNT if there is no such flag. */
enum config_id config__find(const char *name, size_t len);
/* Adds a message to `c->warnings`. Messages beyond a limit are dropped. Errors: E_NOMEM. */
int config__warn(struct config *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Reads the YAML file `path` into `c`. Errors: E_CONFIG, with the line in `em`. */
int config__load_file(struct config *c, const char *path, struct errmsg *em);
/* Normalizes the settings, validates their values and combinations, and fills in the defaults that
 * depend on other settings. The three functions below each validate one area.
 * Errors: E_CONFIG, E_NOMEM. */
int config__check(struct config *c, struct errmsg *em);
int config__check_gates(const struct config *c, struct errmsg *em);
int config__check_log(const struct config *c, struct errmsg *em);
int config__check_tls(const struct config *c, struct errmsg *em);

#endif
