/* Where the files of contexts are, and reading one. It has the syntax of import --env. */
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../input.h"
#include "cli/env.h"
#include "context.h"
#include "os/heap.h"

static const char SYSTEM_DIRECTORY[] = "/etc/etcd/contexts";
static const char ENDING[] = ".env";

enum { CHOICES_BYTES_MAX = 64 * 1024 };

struct reading {
    struct ctl *ctl;
    const char *path;
    struct cli_flags *flags;
    bool blank;
};

/* --- finding ---------------------------------------------------------------------------------- */

/* Gives the user's directory of contexts, or "" if there is no home directory. */
static void user_directory(char out[PATH_MAX])
{
    const char *config = getenv("XDG_CONFIG_HOME");
    const char *home = getenv("HOME");
    out[0] = '\0';
    if (config != NULL && config[0] == '/') {
        (void)snprintf(out, PATH_MAX, "%s/etcd", config);
    } else if (home != NULL && home[0] != '\0') {
        (void)snprintf(out, PATH_MAX, "%s/.config/etcd", home);
    }
}

/* A link that leads nowhere counts, so that the system's context does not stand in for it. */
static bool is_in(const char *directory, const char *name, char path[PATH_MAX])
{
    struct stat st;
    return directory[0] != '\0' &&
           snprintf(path, PATH_MAX, "%s/%s%s", directory, name, ENDING) < PATH_MAX &&
           lstat(path, &st) == 0;
}

static int find(const char *name, char path[PATH_MAX], struct errmsg *em)
{
    char own[PATH_MAX];
    if (name[0] == '\0') return cli_fail(em, CLI_BAD_ARGS, "the name of the context is empty");
    if (strchr(name, '/') != NULL) {
        (void)snprintf(path, PATH_MAX, "%s", name);
        return CLI_OK;
    }
    user_directory(own);
    if (is_in(own, name, path) || is_in(SYSTEM_DIRECTORY, name, path)) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "no context \"%s\": found no %s%s in %s%s%s; a path needs a slash, as in ./%s",
                    name, name, ENDING, own, own[0] != '\0' ? " or " : "", SYSTEM_DIRECTORY, name);
}

/* --- reading ---------------------------------------------------------------------------------- */

static const struct cli_flag *row_of(struct bytes variable)
{
    char name[CLI_ENV_BYTES_MAX];
    for (size_t i = 0; i < CTL_GLOBAL_ROWS; i++) {
        cli_env_name(CTL_ENV_PREFIX, ctl_global_rows[i].name, name);
        if (bytes_eq(variable, bytes_str(name))) return &ctl_global_rows[i];
    }
    return NULL;
}

static bool is_named(const struct cli_flag *row, const char *name)
{
    return strcmp(row->name, name) == 0;
}

/* Gives the value in the run's arena. A path starts at the context's directory, or ~/ at home. */
static int keep_value(const struct reading *r, const struct cli_flag *row, struct bytes *value)
{
    const char *home = getenv("HOME");
    const char *slash = strrchr(r->path, '/');
    const bool is_path = is_named(row, "cacert") || is_named(row, "cert") || is_named(row, "key") ||
                         is_named(row, "password-file");
    struct bytes start = BYTES_EMPTY;
    if (is_path && home != NULL && key_has_prefix(*value, bytes_str("~/"))) {
        start = bytes_str(home);
        *value = bytes_of(value->data + 1, value->len - 1);
    } else if (is_path && value->data[0] != '/') {
        start = bytes_of(r->path, (size_t)(slash - r->path) + 1);
    }
    *value = ctl_format(r->ctl, "%.*s%.*s", (int)start.len, cli_text(start), (int)value->len,
                        (const char *)value->data);
    return value->len > 0 ? 0 : E_NOMEM;
}

/* Other variables are skipped, so that a member's file of settings can serve as a context. */
static int take_setting(struct reading *r, const struct keytext_assignment *pair, struct errmsg *em)
{
    struct cli_table *t = &r->flags->tables[0];
    const struct cli_flag *row = row_of(pair->key);
    struct bytes value = pair->value;
    if (!key_has_prefix(pair->key, bytes_str(CTL_ENV_PREFIX "_")) ||
        bytes_eq(pair->key, bytes_str(CTL_ENV_PREFIX "_API")))
        return 0;
    /* The format of errors is needed before any file is read. */
    if (row == NULL || is_named(row, "context") || is_named(row, "error-format"))
        return CLI_INVALID(em, "a context cannot set %.*s; correct or remove the line",
                           (int)pair->key.len, (const char *)pair->key.data);
    r->blank = r->blank || (value.len == 0 && is_named(row, "endpoints"));
    if (value.len == 0) return 0;
    t->changed &= ~(UINT64_C(1) << (row - t->rows)); /* a repeated list is replaced */
    int rc = keep_value(r, row, &value);
    if (rc == 0) rc = cli_flag_set(r->flags, t, row, value, em);
    if (rc == E_INVAL) errmsg_prefix(em, "%.*s", (int)pair->key.len, (const char *)pair->key.data);
    return rc;
}

/* Advances the number in `env` to the last line of the setting, unless that fails. */
static int take_line(struct reading *r, struct input *in, struct input_env *env, struct errmsg *em)
{
    struct bytes line;
    struct keytext_assignment setting;
    int rc = input_line(in, &line, em);
    if (rc <= 0) return rc < 0 ? rc : E_EOF;
    rc = input_assignment(in, env, line, &setting, em);
    if (rc <= 0) return rc;
    rc = take_setting(r, &setting, em);
    if (rc == 0) env->number += setting.further_lines;
    return rc;
}

static int read_settings(struct reading *r, int fd, struct errmsg *em)
{
    struct input in;
    struct buf scratch;
    struct input_warnings warnings = {.out = &r->ctl->err, .file = r->path};
    struct input_env env = {.dialect = KEYTEXT_DOTENV, .scratch = &scratch, .warnings = &warnings};
    int rc = 0;
    input_init(&in, INPUT_RECORD_BYTES_MAX);
    buf_init(&scratch, &os_heap, INPUT_RECORD_BYTES_MAX);
    in.fd = fd;
    while (rc == 0) {
        env.number++;
        rc = take_line(r, &in, &env, em);
    }
    buf_deinit(&scratch);
    input_deinit(&in);
    if (rc == E_EOF) return CLI_OK;
    (void)cli_explain(rc, em);
    errmsg_prefix(em, "%s: line %" PRIu64, r->path, env.number);
    return CLI_BAD_ARGS;
}

int context_read(struct ctl *ctl, struct bytes name, struct cli_flags *flags, bool *blank,
                 struct errmsg *em)
{
    char path[PATH_MAX];
    struct reading r = {.ctl = ctl, .path = path, .flags = flags};
    int status = find(cli_text(name), path, em);
    if (status != CLI_OK) return status;
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return cli_fail(em, CLI_BAD_ARGS, "context %s: %s", path, err_text(err_from_errno(errno)));
    status = read_settings(&r, fd, em);
    (void)close(fd);
    *blank = r.blank;
    if (status != CLI_OK || flags->tables[0].changed != 0) return status;
    return cli_fail(em, CLI_BAD_ARGS,
                    "context %s sets nothing; it needs lines such as ETCDCTL_ENDPOINTS=host:2379",
                    path);
}

/* --- completion ------------------------------------------------------------------------------- */

/* Some shells insert a candidate into the command line unquoted. */
static int is_context(const struct dirent *entry)
{
    const char *name = entry->d_name;
    const size_t len = strlen(name);
    for (size_t i = 0; i < len; i++) {
        if (!isalnum((unsigned char)name[i]) && (i == 0 || strchr("_.-", name[i]) == NULL))
            return false;
    }
    return len > strlen(ENDING) && strcmp(name + len - strlen(ENDING), ENDING) == 0;
}

/* Appends the names in `directory` that `shadow`, another directory, lacks. */
static void put_names(const char *directory, const char *shadow, const char *mark, struct buf *out)
{
    char path[PATH_MAX];
    struct dirent **entries = NULL;
    const int count = scandir(directory, &entries, is_context, alphasort);
    for (int i = 0; i < count; i++) {
        char *name = entries[i]->d_name;
        name[strlen(name) - strlen(ENDING)] = '\0';
        if (!is_in(shadow, name, path)) (void)buf_printf(out, "%s%s ", mark, name);
        free(entries[i]);
    }
    free(entries);
}

const char *context_choices(void *arg, const struct cli_command *command,
                            const struct cli_flag *flag, struct bytes word)
{
    struct ctl *ctl = arg;
    const struct alloc alloc = arena_alloc(&ctl->arena);
    const bool has_clusters = command->run == ctl_diff_command.run ||
                              command->run == ctl_make_mirror_command.run;
    char own[PATH_MAX];
    struct buf names;
    if (flag != NULL ? !is_named(flag, "context") : !has_clusters || !context_is_named(word))
        return NULL;
    if (word.len > 0 && memchr(word.data, '/', word.len) != NULL) return NULL;
    user_directory(own);
    buf_init(&names, &alloc, CHOICES_BYTES_MAX);
    put_names(own, "", flag != NULL ? "" : "@", &names);
    put_names(SYSTEM_DIRECTORY, own, flag != NULL ? "" : "@", &names);
    return buf_put_u8(&names, 0) == 0 ? (const char *)names.data : NULL;
}
