/* Reading an environment file; see env_file.h. The text is unquoted in place. */
#include "config/env_file.h"

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"

enum { FILE_BYTES_MAX = 1024 * 1024, WORDS_MAX = 512 };

#define BLANKS " \t\r"

struct words {
    char *v[WORDS_MAX + 1];
    size_t count;
};

/* Returns whether `c` opens or closes a quotation, and notes that in `*quote`. */
static bool toggles(char *quote, char c)
{
    if (*quote != '\0' ? c != *quote : c != '"' && c != '\'') return false;
    *quote = (char)(*quote != '\0' ? '\0' : c);
    return true;
}

/* Copies the text at `*from` to `to`, up to an unquoted character of `ends`, without its quotes,
 * escapes and outer blanks. Leaves `*from` after that character. */
static void unquote(char **from, char *to, const char *ends)
{
    char *p = *from + strspn(*from, BLANKS);
    char *end = to;
    char quote = '\0';
    for (; *p != '\0' && (quote != '\0' || strchr(ends, *p) == NULL); p++) {
        const bool escaped = *p == '\\' && quote != '\'' && p[1] != '\0';
        p += escaped;
        if (escaped ? *p == '\n' : toggles(&quote, *p)) continue;
        *to++ = *p;
        if (escaped || quote != '\0' || strchr(BLANKS, *p) == NULL) end = to;
    }
    *from = p + (*p != '\0');
    *end = '\0';
}

/* Of two assignments to one variable, the later counts. */
static int assign(struct words *env, char *assignment)
{
    const size_t name_len = strcspn(assignment, "=") + 1;
    size_t i = 0;
    while (i < env->count && strncmp(env->v[i], assignment, name_len) != 0)
        i++;
    if (i == WORDS_MAX) return E_TOOBIG;
    env->v[i] = assignment;
    env->count += i == env->count;
    return 0;
}

static int read_variables(char *p, struct words *env)
{
    int rc = 0;
    while (rc == 0 && *(p += strspn(p, BLANKS "\n")) != '\0') {
        if (strncmp(p, "export ", strlen("export ")) == 0) p += strlen("export ");
        char *name = p;
        p += strcspn(p, "=\n");
        if (*p != '=' || *name == '#' || *name == ';') {
            p += strcspn(p, "\n");
            continue;
        }
        char *equals = name + strcspn(name, BLANKS "=");
        *equals = '=';
        p++;
        unquote(&p, equals + 1, "\n");
        rc = assign(env, name);
    }
    return rc;
}

static int read_arguments(const struct words *env, struct words *args)
{
    for (size_t i = 0; i < env->count; i++) {
        if (strncmp(env->v[i], "DAEMON_ARGS=", strlen("DAEMON_ARGS=")) != 0) continue;
        for (char *p = env->v[i] + strlen("DAEMON_ARGS=");
             *(p += strspn(p, BLANKS "\n")) != '\0';) {
            if (args->count == WORDS_MAX) return E_TOOBIG;
            args->v[args->count++] = p;
            unquote(&p, p, BLANKS "\n");
        }
    }
    return 0;
}

int config_parse_env_file(struct config *c, const struct alloc *alloc, const char *path,
                          struct arena *scratch, struct errmsg *em)
{
    struct words env = {.count = 0};
    struct words args = {.v = {(char[]){"etcd"}}, .count = 1};
    enum config_result result = CONFIG_RUN;
    struct buf text;
    buf_init(&text, alloc, FILE_BYTES_MAX);
    int rc = file_read_all(os_disk(), path, &text, em);
    char *copy = rc == 0 ? arena_zero(scratch, text.len + 1) : NULL;
    if (rc == 0 && copy == NULL) rc = E_NOMEM;
    if (rc == 0 && text.len > 0) memcpy(copy, text.data, text.len);
    buf_deinit(&text);
    if (rc == 0) rc = read_variables(copy, &env);
    if (rc == 0) rc = read_arguments(&env, &args);
    if (rc == 0) return config_parse(c, alloc, (int)args.count, args.v, env.v, &result, em);
    *c = (struct config){.former = NULL};
    arena_init(&c->arena, alloc, 1);
    return rc;
}
