/* defrag: one endpoint after the other, each by a client of its own. */
#include "base/err.h"
#include "base/text.h"
#include "ctl.h"
#include "survey/roster.h"

struct ctl_defrag_values {
    bool cluster;
    int64_t min_free_percent;
};

/* Says at once how it went, for the next one may take long. */
static void tell(struct ctl *ctl, struct bytes endpoint, int64_t took_ns, const char *why)
{
    char took[TEXT_DURATION_BYTES_MAX];
    struct cli_out *to = why == NULL ? &ctl->out : &ctl->err;
    (void)text_duration(took_ns, took);
    if (why == NULL) {
        cli_printf(to, "Finished defragmenting etcd member[%s]. took %s\n", cli_text(endpoint),
                   took);
    } else {
        cli_printf(to, "Failed to defragment etcd member[%s]. took %s. (%s)\n", cli_text(endpoint),
                   took, why);
    }
    (void)cli_out_flush(to);
}

/* Returns whether at least `percent` of the store is free, and otherwise prints so. A member's
 * status is read in any case: it was identified long ago, and a defragmentation does not say who
 * has done it. */
static bool is_worth_it(const struct roster *r, const struct roster_target *t, struct ctl_rpc *rpc,
                        int64_t percent, struct errmsg *em)
{
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (percent == 0 && t->member == NULL) return true;
    const Etcdserverpb__StatusResponse *s = roster_call(r, t, rpc, &request.base, em);
    if (s == NULL) return false;
    double free_bytes = (double)s->dbsize - (double)s->dbsizeinuse;
    int free_percent = s->dbsize > 0 && free_bytes > 0 ? (int)(100 * free_bytes / (double)s->dbsize)
                                                       : 0;
    if (free_percent >= percent) return true;
    CLI_SAY(&r->ctl->out, "Skipped etcd member[%s]. %d%% of its store is free\n",
            cli_text(t->endpoint), free_percent);
    return false;
}

struct pass {
    int64_t min_free_percent;
    int failure; /* the exit code if a member has failed */
};

/* Returns an exit code other than CLI_OK only if the command must end. */
static int defragment(const struct roster *r, const struct roster_target *t, struct pass *pass,
                      struct errmsg *em)
{
    const Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    struct ctl *ctl = r->ctl;
    struct ctl_rpc rpc = {.client = NULL};
    const int status = roster_connect(r, t, &rpc, em);
    if (status != CLI_OK && (t->member == NULL || rpc.rc == 0)) return status;
    struct errmsg why = *em;
    ctl_forget_error(ctl, em);
    const uint64_t start_ns = ctl_now_ns() - (status == CLI_OK ? 0 : r->waited_ns);
    const bool done = status == CLI_OK && is_worth_it(r, t, &rpc, pass->min_free_percent, &why) &&
                      ctl_call(ctl, &rpc, &request.base, &why) != NULL;
    const bool failed = rpc.rc < 0 && !roster_skips(r, t, rpc.rc);
    if (failed) ctl_note_cause(ctl, &rpc, &why);
    if (failed && status == CLI_BAD_CONNECTION) pass->failure = status;
    if (done || failed)
        tell(ctl, t->endpoint, (int64_t)(ctl_now_ns() - start_ns), failed ? why.text : NULL);
    client_free(rpc.client);
    return CLI_OK;
}

/* The members that run do not wait for one that is down. */
static int defragment_all(struct roster *r, struct pass *pass, struct errmsg *em)
{
    bool *done = arena_zero(&r->ctl->arena, r->count + 1);
    int status = CLI_OK;
    if (done == NULL) return cli_fail_rc(em, E_NOMEM);
    for (size_t i = 0; i < r->count && status == CLI_OK; i++) {
        done[i] = r->targets[i].settled;
        if (done[i]) status = defragment(r, &r->targets[i], pass, em);
    }
    if (status == CLI_OK) roster_await(r);
    for (size_t i = 0; i < r->count && status == CLI_OK; i++) {
        if (!done[i]) status = defragment(r, &r->targets[i], pass, em);
    }
    return status;
}

static int ctl_defrag(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_defrag_values *v = call->values;
    struct pass pass = {v->min_free_percent, CLI_ERROR};
    struct roster r;
    if (v->min_free_percent < 0 || v->min_free_percent > 100)
        return cli_fail(em, CLI_BAD_ARGS, "`--min-free-percent` must be from 0 to 100");
    int status = roster_open(&r, ctl, call, &v->cluster, em);
    if (status == CLI_OK) status = defragment_all(&r, &pass, em);
    /* What went wrong was said above, so nothing more is. */
    return roster_close(&r, status == CLI_OK && ctl->cause_rc < 0 ? pass.failure : status, em);
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct ctl_defrag_values, field)
static const struct cli_flag DEFRAG_ROWS[] = {
    {"cluster", CLI_BOOL, 0, AT(cluster), NULL, "visit each member of the cluster once", NULL},
    {"min-free-percent", CLI_INT, 0, AT(min_free_percent), NULL,
     "skip a member if less than this percentage of its store is free", NULL}};

const struct cli_command ctl_defrag_command = {
    .name = "defrag",
    .brief = "Defragment the store of each endpoint",
    .details = "Defragment the store of each endpoint in turn, returning its free space to the "
               "file system.\n\n"
               "Examples:\n"
               "  etcd-ctl defrag --cluster --min-free-percent 30 --command-timeout 5m",
    .group = CTL_GROUP_CLUSTER,
    .rows = DEFRAG_ROWS,
    .row_count = sizeof DEFRAG_ROWS / sizeof *DEFRAG_ROWS,
    .values_bytes = sizeof(struct ctl_defrag_values),
    .run = ctl_defrag,
};
