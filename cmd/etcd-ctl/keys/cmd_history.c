/* history: the changes that the cluster still has. A read at the compacted revision gives the puts
 * that the compaction has left, and a watch gives the later changes. The watch ends once it is
 * known to have passed the revision at which the command began. */
#include "../following.h"
#include "call.h"
#include "follow/quiet.h"
#include "pager.h"
#include "pb/pack.h"
#include "sort.h"
#include "tool/history.h"

enum { ATTEMPTS_MAX = 10 /* a compaction can overtake each */ };

#define MS(count) ((count)*UINT64_C(1000000))
/* A server drops a progress request while the watcher catches up, so it is repeated. */
#define ASK_NS_MIN MS(10)
#define ASK_NS_MAX MS(1000)
/* How long the watcher may stand still before reads try to show its end. */
#define PATIENCE_NS  MS(500)
#define SLOW_READ_NS MS(50)

struct reading {
    struct ctl *ctl;
    struct bytes word; /* the key or prefix */
    struct offline_history history;
    struct follower follower;
    struct follow_quiet quiet;
    uint64_t sub; /* counts the changes */
    struct errmsg *em;
};

static int add(struct reading *r, struct pb_kv kv, bool deleted)
{
    const struct offline_event c = {.id = {kv.mod_revision, r->sub++},
                                    .key = kv.key,
                                    .value_bytes = kv.value.len,
                                    .lease = kv.lease,
                                    .version = kv.version,
                                    .deleted = deleted};
    return offline_history_add(&r->history, &c);
}

static int fetch_value(void *arg, struct bytes key, struct offline_event_id id, struct buf *out,
                       struct errmsg *em)
{
    const struct reading *r = arg;
    const int64_t compacted = r->history.compacted;
    struct pb_kv kv;
    const int rc =
        key_read(r->ctl, key, id.revision > compacted ? id.revision : compacted, &kv, em);
    return rc < 0 ? rc : buf_put_bytes(out, kv.value);
}

/* --- up to the compaction --------------------------------------------------------------------- */

/* Reads at `revision`, or with 0 at the present one, which it sets in `*present`. */
static int probe(struct reading *r, int64_t revision, int64_t *present)
{
    const Etcdserverpb__RangeRequest request = {PB_BASE(etcdserverpb__range_request),
                                                .key = pb_binary(r->history.range.key),
                                                .revision = revision, .count_only = true};
    struct ctl_rpc rpc = {.transient = true};
    const Etcdserverpb__RangeResponse *got = ctl_call(r->ctl, &rpc, &request.base, r->em);
    if (got == NULL) return rpc.rc;
    if (got->header == NULL) return E_PROTO;
    *present = got->header->revision;
    return 0;
}

static void watch_from(struct reading *r, int64_t first)
{
    struct follower *f = &r->follower;
    ctl_follow_init(r->ctl, f);
    f->impatient = f->watch.ends_without_leader = true;
    f->watch.connect_timeout_ns = ctl_follow_call(r->ctl, r->ctl->client).timeout_ns;
    follow_range(f, r->history.range.key, r->history.range.end, first - 1);
    f->range.next = first;
}

/* Only the refusal of a watch names the compacted revision. */
static int find_compaction(struct reading *r)
{
    int64_t present = 0;
    int rc = probe(r, 1, &present);
    if (rc != E_COMPACTED) return rc;
    watch_from(r, 1);
    const uint64_t until_ns = ctl_now_ns() + r->follower.timeout_ns;
    do {
        rc = ctl_follow_next(r->ctl, &r->follower, until_ns, r->em);
    } while (rc == 0 && r->follower.range.next == 1);
    if (rc == E_COMPACTED && r->follower.response != NULL) {
        r->history.compacted = r->follower.response->compact_revision;
        rc = 0;
    } else if (rc == 0 || rc == E_AGAIN) {
        rc = E_COMPACTED; /* the watch's member has not applied the compaction yet */
    }
    follow_deinit(&r->follower);
    if (rc == 0) ctl_forget_error(r->ctl, r->em);
    return rc;
}

static int read_survivors(struct reading *r)
{
    struct key_pager p = {.ctl = r->ctl, .prefix = r->word, .revision = r->history.compacted};
    struct pb_kv kv;
    if (!r->history.values->prefix) {
        const int rc = key_read(r->ctl, r->word, p.revision, &kv, r->em);
        return rc < 0 || kv.mod_revision == 0 ? rc : add(r, kv, false);
    }
    int rc = key_pager_open(&p, r->em);
    while (rc == 0 && (rc = key_pager_next(&p, &kv, r->em)) == 0)
        rc = add(r, kv, false);
    key_pager_close(&p);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* --- after the compaction --------------------------------------------------------------------- */

static int receive(struct reading *r, uint64_t until_ns)
{
    int rc = ctl_follow_next(r->ctl, &r->follower, until_ns, r->em);
    for (size_t i = 0; rc == 0 && i < r->follower.response->n_events; i++) {
        const Mvccpb__Event *e = r->follower.response->events[i];
        if (e->kv->mod_revision <= r->quiet.last)
            rc = add(r, pb_pair(e->kv), e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE);
    }
    return rc == E_AGAIN ? 0 : rc;
}

/* Returns as follow_quiet_response(). */
static int check_quiet(struct reading *r, const Etcdserverpb__TxnRequest *request)
{
    struct ctl_rpc rpc = {.transient = true, .repeats = true};
    const uint64_t began_ns = ctl_now_ns();
    const Etcdserverpb__TxnResponse *got = ctl_call(r->ctl, &rpc, &request->base, r->em);
    if (got != NULL)
        return follow_quiet_response(&r->quiet, got, ctl_now_ns() - began_ns > SLOW_READ_NS);
    if (rpc.rc != E_TOO_MANY_OPS || !follow_quiet_narrow(&r->quiet)) return rpc.rc;
    ctl_forget_error(r->ctl, r->em);
    return 0;
}

/* Returns 0 once the watcher has moved, or 1 if no change is left for it. */
static int advance(struct reading *r)
{
    const int64_t next = r->follower.range.next;
    const uint64_t began_ns = ctl_now_ns();
    uint64_t ask_ns = began_ns;
    int rc = 0;
    while (rc == 0 && r->follower.range.next == next) {
        const uint64_t now_ns = ctl_now_ns();
        const uint64_t waited_ns = now_ns - began_ns;
        if (now_ns >= ask_ns) {
            r->follower.watch.wants_progress = true;
            ask_ns = now_ns + ctl_min(ASK_NS_MIN + waited_ns / 2, ASK_NS_MAX);
        }
        const Etcdserverpb__TxnRequest *request =
            waited_ns < PATIENCE_NS ? NULL : follow_quiet_request(&r->quiet, next - 1);
        if (request != NULL) rc = check_quiet(r, request);
        if (rc == 0) rc = receive(r, request != NULL ? now_ns : ask_ns);
    }
    return rc;
}

static int read_events(struct reading *r)
{
    const int64_t compacted = r->history.compacted;
    r->quiet = (struct follow_quiet){.key = r->history.range.key, .end = r->history.range.end};
    int rc = probe(r, 0, &r->quiet.last);
    watch_from(r, compacted > 0 ? compacted + 1 : 2); /* no change has revision 1 */
    while (rc == 0 && r->follower.range.next <= r->quiet.last)
        rc = advance(r);
    follow_deinit(&r->follower);
    return rc < 0 ? rc : 0;
}

static int read_history(struct reading *r)
{
    int rc = E_COMPACTED;
    for (int i = 0; i < ATTEMPTS_MAX && rc == E_COMPACTED; i++) {
        ctl_forget_error(r->ctl, r->em);
        offline_history_reset(&r->history);
        r->history.compacted = 0;
        rc = find_compaction(r);
        if (rc == 0 && r->history.compacted > 0) rc = read_survivors(r);
        if (rc == 0) rc = read_events(r);
    }
    return rc;
}

static int show(struct reading *r)
{
    int rc = read_history(r);
    if (rc == 0) rc = offline_history_print(&r->history);
    if (rc < 0 && r->em->text[0] == '\0') errmsg_set(r->em, "%s", err_text(rc));
    if (rc < 0) return CLI_ERROR;
    if (r->history.printed > 0) return CLI_OK;
    return ctl_fail_if_strict(r->ctl, CLI_NOT_FOUND, "no change found", r->em);
}

static int ctl_history(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct offline_opts opts = key_sort_opts();
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "history takes one key, or with --prefix one prefix");
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    struct reading r = {.ctl = ctl,
                        .word = call->args.items[0],
                        .history = {.opts = &opts,
                                    .values = call->values,
                                    .format = ctl->printer.format,
                                    .out = &ctl->out,
                                    .err = &ctl->err,
                                    .em = em,
                                    .fetch = fetch_value,
                                    .arg = &r},
                        .em = em};
    cli_out_spool(&ctl->out);
    status = offline_history_init(&r.history, r.word);
    if (status == CLI_OK) status = show(&r);
    offline_history_deinit(&r.history);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag ROWS[] = {OFFLINE_HISTORY_ROWS};

const struct cli_command ctl_history_command = {
    .name = "history",
    .usage = "[options] <key>",
    .brief = "Show the past changes of a key or prefix",
    .details = "Show the changes of a key that the cluster still has, oldest first.\n\n"
               "Each line has the revision, put or delete, the size of the value in bytes, the "
               "revision before the change, and the key. Give the revision in the column BEFORE "
               "to `get --rev` to read the earlier value, or to `rollback --rev` to bring it "
               "back.\n\n"
               "A compaction leaves only the last put of each key that existed then; a line marks "
               "that point. For older changes, and for their users, see `etcd-utl history`.\n\n"
               "Examples:\n"
               "  etcd-ctl history /app/port -p\n"
               "  etcd-ctl history /app/ --prefix -n 20 -w jsonl",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct offline_history_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_history,
};
