/* del --dry-run and del --expect.
 *
 * A txn cannot compare a count. So --expect counts at a revision, and deletes in a txn that
 * requires every key of the range to have existed then: an uncounted key is never deleted. */
#include <inttypes.h>

#include "call.h"
#include "cli/kv.h"
#include "get_show.h"
#include "pb/compare.h"

static Etcdserverpb__RangeRequest range_of(const Etcdserverpb__DeleteRangeRequest *del)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = del->key;
    range.range_end = del->range_end;
    return range;
}

static int check_count(int64_t count, int64_t expected, struct errmsg *em)
{
    if (count == expected) return CLI_OK;
    return cli_fail(em, CLI_CONDITION_FALSE,
                    "found %" PRId64 " key(s), but --expect is %" PRId64 "; nothing was deleted",
                    count, expected);
}

static int list_keys(struct ctl *ctl, const Etcdserverpb__DeleteRangeRequest *del, uint64_t *count,
                     struct errmsg *em)
{
    Etcdserverpb__RangeRequest range = range_of(del);
    range.keys_only = !del->prev_kv;
    get_show_only_keys(&ctl->printer);
    ctl->printer.keys_only = range.keys_only;
    int status = ctl_print_range(ctl, &(struct cli_get_values){.limit = 0}, &range, count, em);
    if (status == CLI_OK && cli_out_flush(&ctl->out) == 0)
        cli_printf(&ctl->err, "%" PRIu64 " key(s) would be deleted\n", *count);
    return status;
}

static int delete_if_none_newer(struct ctl *ctl, Etcdserverpb__DeleteRangeRequest *del,
                                int64_t revision, struct errmsg *em)
{
    Etcdserverpb__Compare compare =
        pb_created_at(bytes_of(del->key.data, del->key.len), revision + 1);
    compare.range_end = del->range_end;
    compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
    int status = key_write_if(ctl, &(struct key_write){{compare}, 1, .del = del}, em);
    if (status != CLI_CONDITION_FALSE) return status;
    return cli_fail(em, CLI_CONDITION_FALSE,
                    "a key was created after the keys were counted; nothing was deleted");
}

static int delete_expected(struct ctl *ctl, Etcdserverpb__DeleteRangeRequest *del, int64_t expected,
                           struct errmsg *em)
{
    Etcdserverpb__RangeRequest range = range_of(del);
    range.count_only = true;
    const Etcdserverpb__RangeResponse *r = ctl_call(ctl, NULL, &range.base, em);
    const int status = r == NULL ? CLI_ERROR : check_count(r->count, expected, em);
    if (status != CLI_OK) return status;
    return delete_if_none_newer(ctl, del, r->header != NULL ? r->header->revision : 0, em);
}

int ctl_del_guarded(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    Etcdserverpb__DeleteRangeRequest del;
    bool risky = false; /* both flags make the warning about ranges unnecessary */
    uint64_t count = 0;
    if (v->expect < 0) return cli_fail(em, CLI_BAD_ARGS, "`--expect` must not be negative");
    int status = cli_del_request(v, &call->args, &ctl->arena, &del, &risky, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (!v->dry_run) return delete_expected(ctl, &del, v->expect, em);
    status = list_keys(ctl, &del, &count, em);
    if (status != CLI_OK || !ctl_flag_given(call, "expect")) return status;
    return check_count((int64_t)count, v->expect, em);
}
