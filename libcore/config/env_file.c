/* Reading an environment file; see env_file.h. */
#include "config/env_file.h"

#include "base/err.h"
#include "keytext/env_read.h"
#include "os/disk.h"
#include "os/file_util.h"

enum { FILE_BYTES_MAX = 1024 * 1024, WORDS_MAX = 512 };

#define BLANKS    " \t"
#define LINE_ENDS "\n\r"

struct words {
    char *v[WORDS_MAX + 1];
    size_t count;
    struct arena *arena; /* of the assignments */
};

static bool is_in(char c, const char *set)
{
    return c != '\0' && strchr(set, c) != NULL;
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
static int assign(void *arg, struct bytes name, struct bytes value)
{
    struct words *env = arg;
    char *assignment = arena_zero(env->arena, name.len + value.len + sizeof "=");
    size_t i = 0;
    if (assignment == NULL) return E_NOMEM;
    memcpy(assignment, name.data, name.len);
    assignment[name.len] = '=';
    if (value.len > 0) memcpy(assignment + name.len + 1, value.data, value.len);
    while (i < env->count && strncmp(env->v[i], assignment, name.len + 1) != 0)
        i++;
    if (i == WORDS_MAX) return E_TOOBIG;
    env->v[i] = assignment;
    env->count += i == env->count;
    return 0;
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
    struct words env = {.arena = scratch};
    struct words args = {.v = {(char[]){"etcd"}}, .count = 1};
    enum config_result result = CONFIG_RUN;
    struct buf text;
    struct buf value;
    buf_init(&text, alloc, FILE_BYTES_MAX);
    buf_init(&value, alloc, FILE_BYTES_MAX);
    int rc = file_read_all(os_disk(), path, &text, em);
    if (rc == 0) {
        rc = keytext_read_as_unit(buf_bytes(&text), &value, assign, &env);
        if (rc == 0) rc = read_arguments(&env, &args);
        if (rc == E_TOOBIG)
            errmsg_set(em, "%s has more than %d variables or arguments", path, WORDS_MAX);
    }
    buf_deinit(&text);
    buf_deinit(&value);
    if (rc == 0) return config_parse(c, alloc, (int)args.count, args.v, env.v, &result, em);
    *c = (struct config){.former = NULL};
    arena_init(&c->arena, alloc, 1);
    return rc;
}
