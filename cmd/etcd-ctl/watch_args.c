/* From words to what is watched (cli-etcdctl.md 7.5). */
#include <stdlib.h>

#include "cli/kv.h"
#include "watch.h"

#define AT(field) offsetof(struct ctl_watch_values, field)

const struct cli_flag ctl_watch_rows[CTL_WATCH_ALL_ROWS] = {
    {"interactive", CLI_BOOL, 'i', AT(interactive), NULL,
     "read watch and progress commands from standard input", NULL},
    {"prefix", CLI_BOOL, 0, AT(prefix), NULL, "watch all keys with the given prefix", NULL},
    {"prev-kv", CLI_BOOL, 0, AT(prev_kv), NULL, "also print the previous key and value", NULL},
    {"progress-notify", CLI_BOOL, 0, AT(progress_notify), NULL,
     "request periodic progress notifications", NULL},
    {"rev", CLI_INT, 0, AT(revision), NULL, "revision to start from; 0 means now", NULL},
    {"count", CLI_INT, 0, AT(count), NULL, "exit after this many events; 0 means never", NULL},
    {"resume-file", CLI_STRING, 0, AT(resume_file), NULL,
     "record the last handled revision in this file, and continue after it", NULL},
};

size_t watch_env(struct bytes out[2])
{
    const char *key = getenv("ETCDCTL_WATCH_KEY");
    const char *end = getenv("ETCDCTL_WATCH_RANGE_END");
    out[0] = key != NULL ? bytes_str(key) : BYTES_EMPTY;
    out[1] = end != NULL ? bytes_str(end) : BYTES_EMPTY;
    return out[0].len == 0 ? 0 : out[1].len == 0 ? 1 : 2;
}

static int set_range(struct ctl *ctl, const struct ctl_watch_values *v,
                     const struct cli_words *words, struct watch_target *out, struct errmsg *em)
{
    out->watcher.key = words->items[0];
    if (words->count > 2)
        return cli_fail(em, CLI_BAD_ARGS, "watch takes at most 2 arguments, but has %zu",
                        words->count);
    if (words->count == 2) {
        if (v->prefix)
            return cli_fail(em, CLI_BAD_ARGS, "`range_end` and `--prefix` are mutually exclusive");
        out->watcher.end = words->items[1];
    }
    int rc = cli_widen(&out->watcher.key, v->prefix, false, &ctl->arena, &out->watcher.end);
    return rc < 0 ? cli_fail_rc(em, rc) : CLI_OK;
}

int watch_target_of(struct ctl *ctl, const struct cli_flags *flags, const struct cli_words *args,
                    struct watch_target *out, bool *range, struct errmsg *em)
{
    const struct ctl_watch_values *v = flags->tables[CLI_OF_COMMAND].values;
    const bool dashed = flags->dashed;
    struct bytes own[2];
    const size_t own_count = watch_env(own);
    size_t count = dashed ? flags->before_dash : args->count;
    struct cli_words words = {args->items, count};
    *out = (struct watch_target){.watcher.next = v->revision > 0 ? v->revision : 0,
                                 .watcher.prev_kv = v->prev_kv,
                                 .progress_notify = v->progress_notify};
    *range = false;
    if (dashed && args->count == count)
        return cli_fail(em, CLI_BAD_ARGS,
                        "bad number of arguments (found separator --, but no commands)");
    if (own_count > 0 && count > 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "bad number of arguments (found conflicting environment key)");
    if (own_count > 0) words = (struct cli_words){own, own_count};
    if (words.count == 0) return cli_fail(em, CLI_BAD_ARGS, "bad number of arguments");
    if (dashed) out->command = (struct cli_words){args->items + count, args->count - count};
    *range = true;
    return set_range(ctl, v, &words, out, em);
}
