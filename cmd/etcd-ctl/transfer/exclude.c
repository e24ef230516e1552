/* Checking patterns against the directory and the prefix; see exclude.h. */
#include "exclude.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "os/heap.h"

/* The path may be spelled as the shell's $PWD leads to it, or without symbolic links. */
static bool repeats_directory(struct bytes pattern, const char *dir, struct keytext_start *out)
{
    char path[2 * PATH_MAX + 1];
    char real[PATH_MAX];
    char *working = dir[0] == '/' ? NULL : get_current_dir_name();
    (void)snprintf(path, sizeof path, "%s/%s/", working != NULL ? working : "", dir);
    free(working);
    if (keytext_repeats_root(pattern, bytes_str(path), out)) return true;
    if (realpath(dir, real) == NULL) return false;
    (void)snprintf(path, sizeof path, "%s/", real);
    return keytext_repeats_root(pattern, bytes_str(path), out);
}

static bool has_directory(const char *dir, struct bytes name)
{
    char path[2 * PATH_MAX];
    struct stat st;
    (void)snprintf(path, sizeof path, "%s/%.*s", dir, (int)name.len, (const char *)name.data);
    return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

/* These return 1 or 0, or an error. */
static int has_keys_below(const struct key_pager *keys, struct bytes name, struct errmsg *em)
{
    struct key_pager below = *keys;
    struct buf prefix;
    buf_init(&prefix, &os_heap, keys->prefix.len + name.len + 1);
    int rc = buf_put_bytes(&prefix, keys->prefix);
    if (rc == 0) rc = buf_put_bytes(&prefix, name);
    if (rc == 0) rc = buf_put_u8(&prefix, '/');
    below.prefix = buf_bytes(&prefix);
    if (rc == 0) rc = key_pager_peek(&below, em);
    buf_deinit(&prefix);
    return rc < 0 ? rc : below.total > 0;
}

static int has_top_level(const struct exclude_scope *s, struct bytes name, struct errmsg *em)
{
    if (keytext_check_path(name, NULL) < 0) return 0;
    if (s->dir != NULL && has_directory(s->dir, name)) return 1;
    return s->keys != NULL ? has_keys_below(s->keys, name, em) : 0;
}

static int check_pattern(struct bytes pattern, const struct exclude_scope *s, struct errmsg *em)
{
    struct keytext_start start = {BYTES_EMPTY, BYTES_EMPTY};
    const bool of_dir = s->dir != NULL && repeats_directory(pattern, s->dir, &start);
    if (!of_dir && !keytext_repeats_root(pattern, s->prefix, &start)) return CLI_OK;
    const int rc = has_top_level(s, start.top, em);
    if (rc != 0) return cli_explain(rc, em);
    return cli_fail(em, CLI_BAD_ARGS,
                    "`--exclude` \"%.*s\" matches nothing, since a pattern starts below the %s; "
                    "write \"/%.*s\"",
                    (int)pattern.len, (const char *)pattern.data, of_dir ? "directory" : "prefix",
                    (int)start.rest.len, (const char *)start.rest.data);
}

int exclude_check(const struct keytext_filter *filter, const struct exclude_scope *scope,
                  struct errmsg *em)
{
    int status = CLI_OK;
    for (size_t i = 0; i < filter->pattern_count && status == CLI_OK; i++)
        status = check_pattern(filter->patterns[i], scope, em);
    return status;
}
