/* The command line and the environment of the server, from the table in config.def.
 *
 * Go's flag package decides the syntax: one or two dashes, "-f=v" or "-f v", a boolean takes no separate word. */
#include "config/config.h"
#include "config/size.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/size.h"
#include "base/text.h"
#include "config/former.h"
#include "os/cgroup.h"

enum {
    CONFIG_ARENA_BYTES_MAX = 64 * 1024 * 1024, /* far above any sane command line or file */
    CONFIG_VARIABLE_BYTES_MAX = 128,           /* the longest flag name has 49 */
    CONFIG_WARNINGS_MAX = 100,                 /* more are not logged */
    CONFIG_LIST_MAX = 1024                     /* URLs, origins, names in one value */
};

static const struct config_flag FLAGS[CONFIG_COUNT] = {
#define FLAG(field, name, kind, def, yaml, section, support, help)                                 \
    {name,    CONFIG_##kind,                                                                       \
     def,     yaml,                                                                                \
     section, CONFIG_SUPPORT_##support,                                                            \
     help,    offsetof(struct config, field)},
#include "base/buf.h"
#include "config/config.def"
#undef FLAG
};

/* Old flags that are taken with a warning and mean nothing. */
static const char *const IGNORED[] = {"cluster-active-size",
                                      "cluster-remove-delay",
                                      "cluster-sync-interval",
                                      "config",
                                      "force",
                                      "max-result-buffer",
                                      "max-retry-attempts",
                                      "peer-heartbeat-interval",
                                      "peer-election-timeout",
                                      "retry-interval",
                                      "snapshot",
                                      "v",
                                      "vv",
                                      "test.coverprofile",
                                      "test.outputdir"};

const struct config_flag *config_flags(void)
{
    return FLAGS;
}

bool config_is_command(enum config_id id)
{
    return id == CONFIG_version || id == CONFIG_check_config;
}

static bool name_is(const char *name, const char *text, size_t len)
{
    return strlen(name) == len && memcmp(name, text, len) == 0;
}

enum config_id config__find(const char *name, size_t len)
{
    for (int i = 0; i < CONFIG_COUNT; i++) {
        if (name_is(FLAGS[i].name, name, len)) return (enum config_id)i;
    }
    return CONFIG_COUNT;
}

static const struct config_former *former_flag(const char *name, size_t len)
{
    const struct config_former *f;
    for (size_t i = 0; (f = config__former_at(i)) != NULL; i++) {
        if (config__former_is_flag(f) && name_is(f->name, name, len)) break;
    }
    return f;
}

static bool is_ignored(const char *name, size_t len)
{
    for (size_t i = 0; i < sizeof IGNORED / sizeof *IGNORED; i++) {
        if (name_is(IGNORED[i], name, len)) return true;
    }
    return false;
}

static int list_add(struct arena *arena, struct config_list *list, const char *item)
{
    if (list->count == CONFIG_LIST_MAX) return E_TOOBIG;
    if (list->count % 8 == 0) {
        const char **grown = arena_new(arena, (list->count + 8) * sizeof *grown);
        if (grown == NULL) return E_NOMEM;
        if (list->count > 0) memcpy(grown, list->items, list->count * sizeof *grown);
        list->items = grown;
    }
    list->items[list->count++] = item;
    return 0;
}

int config__warn(struct config *c, const char *format, ...)
{
    char text[ERRMSG_BYTES_MAX];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (c->warnings.count > CONFIG_WARNINGS_MAX) return 0;
    bool last = c->warnings.count == CONFIG_WARNINGS_MAX;
    struct bytes copy = arena_copy(
        &c->arena, bytes_str(last ? "further warnings about the settings are not shown" : text));
    if (copy.data == NULL) return E_NOMEM;
    return list_add(&c->arena, &c->warnings, (const char *)copy.data);
}

int config_split(struct arena *arena, const char *text, struct config_list *out)
{
    struct config_list list = {NULL, 0};
    while (*text != '\0') {
        size_t len = strcspn(text, ",");
        struct bytes item = arena_copy(arena, bytes_of(text, len));
        if (item.data == NULL) return E_NOMEM;
        int rc = list_add(arena, &list, (const char *)item.data);
        if (rc < 0) return rc;
        text += len;
        if (*text == ',') text++;
    }
    *out = list;
    return 0;
}

#define CGROUP_MEMBERSHIP "/proc/self/cgroup"
#define CGROUP_ROOT       "/sys/fs/cgroup"

uint64_t config_cgroup_memory_usable(void)
{
    return cgroup_memory_usable(CGROUP_MEMBERSHIP, CGROUP_ROOT);
}

/* The rest is for the page cache that holds the store, and for the kernel's socket buffers. */
uint64_t config_auto_memory_limit(uint64_t bytes_min)
{
    const uint64_t share = cgroup_memory_limit(CGROUP_MEMBERSHIP, CGROUP_ROOT) / 4 * 3;
    return share > 0 && share < bytes_min ? bytes_min : share;
}

static int set_number(void *field, const struct config_flag *f, const char *text, struct errmsg *em)
{
    struct bytes s = bytes_str(text);
    if (f->kind == CONFIG_INT)
        return text_parse_int(s, 0, (int64_t *)field, NULL) < 0 ? E_INVAL : 0;
    if (f->kind == CONFIG_DURATION) {
        return text_parse_duration(s, (int64_t *)field, NULL) < 0 ? E_INVAL : 0;
    }
    if (f->kind == CONFIG_SIZE) {
        errmsg_set(em, SIZE_FORMS "; or auto");
        if (strcmp(text, "auto") != 0) return size_parse(s, field);
        *(uint64_t *)field = CONFIG_SIZE_AUTO;
        return 0;
    }
    uint64_t value = 0;
    bool narrow = f->kind == CONFIG_UINT32;
    if (text_parse_uint(s, 0, &value, narrow ? em : NULL) < 0) return E_INVAL;
    if (narrow && value > UINT32_MAX) {
        errmsg_set(em, "strconv.ParseUint: parsing \"%s\": value out of range", text);
        return E_INVAL;
    }
    *(uint64_t *)field = value;
    return 0;
}

/* Go's forms of a number come first, since they read "010" as octal. */
static int set_size(void *field, const struct config_flag *f, const char *text, struct errmsg *em)
{
    uint64_t bytes = 0;
    if (set_number(field, f, text, em) == 0) return 0;
    if (size_parse(bytes_str(text), &bytes) < 0) {
        errmsg_set(em, "parse error; " SIZE_FORMS);
        return E_INVAL;
    }
    if (f->kind == CONFIG_UINT32 && bytes > UINT32_MAX) {
        errmsg_set(em, "value out of range; it must be below 4GiB");
        return E_INVAL;
    }
    *(uint64_t *)field = bytes;
    return 0;
}

/* As Go's split: behind a comma at the end stands an empty item, and nothing at all is one, too, where somebody gave it. */
static int set_list(struct config *c, struct config_list *field, const char *text,
                    enum config_origin origin)
{
    size_t len = strlen(text);
    bool given = origin == CONFIG_FROM_FLAG || origin == CONFIG_FROM_VARIABLE;
    int rc = config_split(&c->arena, text, field);
    if (rc < 0) return rc;
    bool last_is_empty = len == 0 ? given : text[len - 1] == ',';
    return last_is_empty ? list_add(&c->arena, field, "") : 0;
}

static int set_text(struct config *c, enum config_id id, const char *text,
                    enum config_origin origin)
{
    const struct config_flag *f = &FLAGS[id];
    void *field = (char *)c + f->offset;
    if (id == CONFIG_feature_gates && origin == CONFIG_FROM_FLAG && c->origin[id] == origin) {
        /* Unlike other flags, a repeated --feature-gates adds to the earlier ones. */
        size_t size = strlen(c->feature_gates) + strlen(text) + 2;
        char *both = arena_new(&c->arena, size);
        if (both == NULL) return E_NOMEM;
        (void)snprintf(both, size, "%s,%s", c->feature_gates, text);
        c->feature_gates = both;
        return 0;
    }
    if (f->kind == CONFIG_STRING) {
        struct bytes copy = arena_copy(&c->arena, bytes_str(text));
        if (copy.data == NULL) return E_NOMEM;
        *(const char **)field = (const char *)copy.data;
        return 0;
    }
    /* No URLs leave those that are there; of origins only a file may name none. */
    bool kept = f->kind == CONFIG_URLS && text[0] == '\0' && origin != CONFIG_FROM_DEFAULT &&
                (id != CONFIG_cors || origin == CONFIG_FROM_FILE);
    return kept ? 0 : set_list(c, field, text, origin);
}

static void variable_name(const char *flag, char out[CONFIG_VARIABLE_BYTES_MAX])
{
    snprintf(out, CONFIG_VARIABLE_BYTES_MAX, "ETCD_%s", flag);
    for (char *p = out + 5; *p != '\0'; p++) {
        if (*p == '-') *p = '_';
        if (*p >= 'a' && *p <= 'z') *p = (char)(*p - 'a' + 'A');
    }
}

/* Go's words depend on where the value stands. */
int config__bad_value(enum config_id id, enum config_origin origin, const char *value,
                      const char *why, struct errmsg *em)
{
    const char *flag = FLAGS[id].name;
    char variable[CONFIG_VARIABLE_BYTES_MAX];
    switch (origin) {
    case CONFIG_FROM_DEFAULT:
    case CONFIG_FROM_FLAG:
        errmsg_set(em, "invalid value \"%s\" for flag -%s: %s", value, flag, why);
        return E_INVAL;
    case CONFIG_FROM_VARIABLE:
        variable_name(flag, variable);
        errmsg_set(em, "invalid value \"%s\" for %s: %s", value, variable, why);
        return E_CONFIG;
    case CONFIG_FROM_FILE:
        errmsg_set(em, "invalid value \"%s\" for %s: %s", value, flag, why);
        return E_CONFIG;
    }
    return E_CONFIG;
}

static int too_many_items(enum config_id id, struct errmsg *em)
{
    errmsg_set(em, "%s has more than %d items, the limit for a list", FLAGS[id].name,
               CONFIG_LIST_MAX);
    return E_CONFIG;
}

int config__append(struct config *c, enum config_id id, const char *item, struct errmsg *em)
{
    ASSERT(FLAGS[id].kind == CONFIG_LIST);
    void *field = (char *)c + FLAGS[id].offset;
    struct bytes copy = arena_copy(&c->arena, bytes_str(item));
    int rc = copy.data == NULL ? E_NOMEM : list_add(&c->arena, field, (const char *)copy.data);
    return rc == E_TOOBIG ? too_many_items(id, em) : rc;
}

int config__set(struct config *c, enum config_id id, const char *text, enum config_origin origin,
                struct errmsg *em)
{
    ASSERT(id < CONFIG_COUNT);
    const struct config_flag *f = &FLAGS[id];
    void *field = (char *)c + f->offset;
    struct errmsg why = {"parse error"};
    int rc = 0;
    if (f->kind == CONFIG_BOOL) {
        rc = text_parse_bool(bytes_str(text), field, NULL);
    } else if (f->kind <= CONFIG_DURATION) {
        rc = (size_is_flag(f->name) ? set_size : set_number)(field, f, text, &why);
    } else {
        rc = set_text(c, id, text, origin);
    }
    if (rc == 0) c->origin[id] = origin;
    if (rc == E_TOOBIG) return too_many_items(id, em);
    if (rc == E_INVAL && f->kind == CONFIG_BOOL && origin == CONFIG_FROM_FLAG) {
        errmsg_set(em, "invalid boolean value \"%s\" for -%s: parse error", text, f->name);
        return E_INVAL;
    }
    return rc == E_INVAL ? config__bad_value(id, origin, text, why.text, em) : rc;
}

static int set_defaults(struct config *c)
{
    for (int i = 0; i < CONFIG_COUNT; i++) {
        int rc =
            config__set(c, (enum config_id)i, FLAGS[i].default_text, CONFIG_FROM_DEFAULT, NULL);
        if (rc < 0) return rc;
    }
    return 0;
}

/* Returns whether `word` is --check-config in any spelling. */
static bool is_check_flag(const char *word)
{
    if (word[0] != '-') return false;
    const char *name = word + (word[1] == '-' ? 2 : 1);
    return name_is(FLAGS[CONFIG_check_config].name, name, strcspn(name, "="));
}

static bool has_check_flag(int argc, char *const *argv)
{
    for (int i = 1; i < argc; i++) {
        if (is_check_flag(argv[i])) return true;
    }
    return false;
}

/* The next word, which is then used; NULL: there is none. --check-config is never a value, as it
 * would be in `--name $UNSET --check-config`. */
static const char *argv_next(int argc, char *const *argv, int *at)
{
    return *at < argc && !is_check_flag(argv[*at]) ? argv[(*at)++] : NULL;
}

/* Sets a flag that exists, or (`id` is CONFIG_COUNT) passes over an old one. */
static int take_flag(struct config *c, enum config_id id, struct bytes name, const char *value,
                     struct errmsg *em)
{
    if (value == NULL) {
        errmsg_set(em, "flag needs an argument: -%.*s", (int)name.len, (const char *)name.data);
        return E_INVAL;
    }
    if (id != CONFIG_COUNT) return config__set(c, id, value, CONFIG_FROM_FLAG, em);
    const struct config_former *former = former_flag((const char *)name.data, name.len);
    if (former != NULL) return config__former_note(c, former, value, CONFIG_FROM_FLAG, em);
    return config__warn(c, "flag -%.*s is no longer used and has no effect", (int)name.len,
                        (const char *)name.data);
}

/* Flags that are no longer used take no word, whatever they were. */
static bool takes_word(enum config_id id, const struct config_former *former)
{
    if (former != NULL) return config__former_kind(former) != CONFIG_BOOL;
    return id != CONFIG_COUNT && FLAGS[id].kind != CONFIG_BOOL;
}

/* One "-name", "-name=value" or "-name value"; `*at` moves behind what was used. */
static int parse_flag(struct config *c, int argc, char *const *argv, int *at, bool *help,
                      struct errmsg *em)
{
    const char *word = argv[*at];
    const char *name = word + (word[1] == '-' ? 2 : 1);
    size_t len = strcspn(name, "=");
    const char *value = name[len] == '=' ? name + len + 1 : NULL;
    (*at)++;
    if (len == 0) {
        errmsg_set(em, "bad flag syntax: %s", word);
        return E_INVAL;
    }
    if (name_is("h", name, len) || name_is("help", name, len)) {
        *help = true;
        return 0;
    }
    enum config_id id = config__find(name, len);
    const struct config_former *former = former_flag(name, len);
    if (id == CONFIG_COUNT && former == NULL && !is_ignored(name, len)) {
        errmsg_set(em, "flag provided but not defined: -%.*s", (int)len, name);
        return E_NOTFOUND;
    }
    if (id == CONFIG_check_config && value != NULL && strcmp(value, "true") != 0) {
        errmsg_set(em, "--check-config takes no value; to start the member, leave the flag out");
        return E_INVAL;
    }
    if (value == NULL && !takes_word(id, former)) value = "true";
    return take_flag(c, id, bytes_of(name, len), value != NULL ? value : argv_next(argc, argv, at),
                     em);
}

static int parse_line(struct config *c, int argc, char *const *argv, bool *help, struct errmsg *em)
{
    int at = 1;
    while (at < argc && !*help) {
        const char *word = argv[at];
        if (strcmp(word, "--") == 0 && ++at == argc) break;
        if (argv[at][0] != '-' || argv[at][1] == '\0' || strcmp(word, "--") == 0) {
            errmsg_set(em, "\"%s\" is not a valid flag", argv[at]);
            return E_CONFIG;
        }
        int rc = parse_flag(c, argc, argv, &at, help, em);
        if (rc < 0) return rc;
    }
    return 0;
}

static enum config_id variable_find(const char *entry, size_t len)
{
    char name[CONFIG_VARIABLE_BYTES_MAX];
    for (int i = 0; i < CONFIG_COUNT; i++) {
        variable_name(FLAGS[i].name, name);
        const enum config_id id = (enum config_id)i;
        if (!config_is_command(id) && name_is(name, entry, len)) return id;
    }
    return CONFIG_COUNT;
}

static const struct config_former *former_variable(const char *entry, size_t len)
{
    char name[CONFIG_VARIABLE_BYTES_MAX];
    const struct config_former *f;
    for (size_t i = 0; (f = config__former_at(i)) != NULL; i++) {
        variable_name(f->name, name);
        if (config__former_is_flag(f) && name_is(name, entry, len)) break;
    }
    return f;
}

int config__shadowed(const char *flag, struct errmsg *em)
{
    char name[CONFIG_VARIABLE_BYTES_MAX];
    variable_name(flag, name);
    errmsg_set(em,
               "conflicting environment variable is shadowed by corresponding command-line flag "
               "(either unset environment variable or disable flag)): %s",
               name);
    return E_CONFIG;
}

static int take_variable(struct config *c, enum config_id id, const char *value, struct errmsg *em)
{
    if (c->origin[id] == CONFIG_FROM_FLAG) return config__shadowed(FLAGS[id].name, em);
    return config__set(c, id, value, CONFIG_FROM_VARIABLE, em);
}

/* `entry` is "NAME=value", and `len` the length of its name. */
static int parse_variable(struct config *c, const char *entry, size_t len, struct errmsg *em)
{
    const char *value = entry + len + 1;
    enum config_id id = variable_find(entry, len);
    const struct config_former *former = former_variable(entry, len);
    /* An empty one sets nothing and is as one that nobody knows, but beside a flag it is refused as any other. */
    if (id != CONFIG_COUNT && (*value != '\0' || c->origin[id] == CONFIG_FROM_FLAG))
        return take_variable(c, id, value, em);
    if (former != NULL && *value != '\0')
        return config__former_note(c, former, value, CONFIG_FROM_VARIABLE, em);
    /* The value is never logged: it may be a password meant for another program. */
    return config__warn(c, "unrecognized environment variable: %.*s", (int)len, entry);
}

static int parse_variables(struct config *c, char *const *envp, struct errmsg *em)
{
    for (; *envp != NULL; envp++) {
        const char *entry = *envp;
        size_t len = strcspn(entry, "=");
        if (strncmp(entry, "ETCD_", 5) != 0 || entry[len] != '=') continue;
        if (name_is("ETCD_UNSUPPORTED_ARCH", entry, len)) continue;
        int rc = parse_variable(c, entry, len, em);
        if (rc < 0) return rc;
    }
    return 0;
}

static const char *file_variable(char *const *envp)
{
    for (; *envp != NULL; envp++) {
        if (strncmp(*envp, "ETCD_CONFIG_FILE=", 17) == 0 && (*envp)[17] != '\0') return *envp + 17;
    }
    return NULL;
}

/* Warns of the flags and variables that the settings file replaces. */
static int warn_replaced(struct config *c, const char *path, char *const *envp)
{
    struct buf names;
    buf_init(&names, c->arena.alloc, CONFIG_ARENA_BYTES_MAX);
    int rc = 0;
    for (int i = 0; i < CONFIG_COUNT && rc == 0; i++) {
        if (c->origin[i] == CONFIG_FROM_FLAG && i != CONFIG_config_file && i != CONFIG_check_config)
            rc = buf_printf(&names, " --%s", FLAGS[i].name);
    }
    for (; *envp != NULL && rc == 0; envp++) {
        size_t len = strcspn(*envp, "=");
        enum config_id id = variable_find(*envp, len);
        if ((id != CONFIG_COUNT && id != CONFIG_config_file) || former_variable(*envp, len) != NULL)
            rc = buf_printf(&names, " %.*s", (int)len, *envp);
    }
    if (rc == 0 && names.len > 0) {
        rc = config__warn(c, "the settings come from %s alone; ignored:%.*s", path, (int)names.len,
                          (const char *)names.data);
    }
    buf_deinit(&names);
    return rc;
}

/* Starts over from the defaults, so that nothing of the command line stays. */
static int load_file_only(struct config *c, const char *path, char *const *envp, struct errmsg *em)
{
    int rc = config__former_apply(c, em);
    if (rc == 0) rc = warn_replaced(c, path, envp);
    memset(c->origin, 0, sizeof c->origin);
    c->former = NULL;
    if (rc == 0) rc = set_defaults(c);
    return rc < 0 ? rc : config__load_file(c, path, em);
}

int config_parse(struct config *c, const struct alloc *alloc, int argc, char *const *argv,
                 char *const *envp, enum config_result *result, struct errmsg *em)
{
    memset(c, 0, sizeof *c);
    arena_init(&c->arena, alloc, CONFIG_ARENA_BYTES_MAX);
    bool help = false;
    *result = has_check_flag(argc, argv) ? CONFIG_CHECK : CONFIG_RUN;
    int rc = set_defaults(c);
    if (rc == 0) rc = parse_line(c, argc, argv, &help, em);
    if (rc < 0) return rc;
    if (help || c->version) {
        *result = help ? CONFIG_SHOW_HELP : CONFIG_SHOW_VERSION;
        return 0;
    }
    const char *file = c->config_file[0] != '\0' ? c->config_file : file_variable(envp);
    rc = file != NULL ? load_file_only(c, file, envp, em) : parse_variables(c, envp, em);
    if (rc == 0) rc = config__former_apply(c, em);
    return rc < 0 ? rc : config__check(c, em);
}

void config_deinit(struct config *c)
{
    arena_deinit(&c->arena);
}
