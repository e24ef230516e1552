/* Reading an environment file; see env_file.h. The text is unquoted in place. */
#include "config/env_file.h"

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"

enum { FILE_BYTES_MAX = 1024 * 1024, WORDS_MAX = 512 };

#define BLANKS    " \t"
#define LINE_ENDS "\n\r"

struct words {
    char *v[WORDS_MAX + 1];
    size_t count;
};

static bool is_in(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
}

/* Copies the quotation that begins at `p` to `*to`, and returns what follows it. */
static char *read_quotation(char *p, char **to)
{
    const char quote = *p++;
    for (; *p != '\0' && *p != quote; p++) {
        const bool escaped = quote == '"' && *p == '\\' && is_in(p[1], "\"\\`$\n");
        p += escaped;
        if (!escaped || *p != '\n') *(*to)++ = *p;
    }
    return p + (*p != '\0');
}

/* Copies the value at `p` to `to`, and returns the next line. Unlike in a shell, quotes are plain
 * characters once unquoted text has begun. */
static char *read_value(char *p, char *to)
{
    while (is_in(*(p += strspn(p, BLANKS)), "\"'"))
        p = read_quotation(p, &to);
    char *end = to;
    for (; *p != '\0' && !is_in(*p, LINE_ENDS); p++) {
        const bool escaped = *p == '\\' && p[1] != '\0';
        p += escaped;
        if (!is_in(*p, LINE_ENDS)) *to++ = *p;
        if (escaped || !is_in(*p, BLANKS)) end = to;
    }
    p += *p != '\0';
    *end = '\0';
    return p;
}

/* Unquotes the word at `p`, as ExecStart= does with those of a variable. Returns what follows. */
static char *read_word(char *p)
{
    char *to = p;
    char quote = '\0';
    for (; *p != '\0' && (quote != '\0' || !is_in(*p, BLANKS LINE_ENDS)); p++) {
        if (*p == '\\' && p[1] != '\0') {
            *to++ = *++p;
        } else if (quote != '\0' ? *p == quote : is_in(*p, "\"'")) {
            quote = (char)(quote != '\0' ? '\0' : *p);
        } else {
            *to++ = *p;
        }
    }
    p += *p != '\0';
    *to = '\0';
    return p;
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
    while (rc == 0 && *(p += strspn(p, BLANKS LINE_ENDS)) != '\0') {
        char *name = p;
        p += strcspn(p, "=" LINE_ENDS);
        if (*p != '=' || is_in(*name, "#;=")) {
            p += strcspn(p, LINE_ENDS);
            continue;
        }
        char *equals = p;
        while (is_in(equals[-1], BLANKS))
            equals--;
        *equals = '=';
        p = read_value(p + 1, equals + 1);
        rc = assign(env, name);
    }
    return rc;
}

static int read_arguments(const struct words *env, struct words *args)
{
    for (size_t i = 0; i < env->count; i++) {
        if (strncmp(env->v[i], "DAEMON_ARGS=", strlen("DAEMON_ARGS=")) != 0) continue;
        for (char *p = env->v[i] + strlen("DAEMON_ARGS=");
             *(p += strspn(p, BLANKS LINE_ENDS)) != '\0';) {
            if (args->count == WORDS_MAX) return E_TOOBIG;
            args->v[args->count++] = p;
            p = read_word(p);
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
    if (rc == 0 && (read_variables(copy, &env) < 0 || read_arguments(&env, &args) < 0)) {
        errmsg_set(em, "%s has more than %d variables or arguments", path, WORDS_MAX);
        rc = E_TOOBIG;
    }
    if (rc == 0) return config_parse(c, alloc, (int)args.count, args.v, env.v, &result, em);
    *c = (struct config){.former = NULL};
    arena_init(&c->arena, alloc, 1);
    return rc;
}
