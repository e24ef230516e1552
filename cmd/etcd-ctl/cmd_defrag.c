/* defrag: one endpoint after the other, each by a client of its own. */
#include "base/err.h"
#include "base/text.h"
#include "ctl.h"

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

/* Returns whether at least `percent` of the store is free, and otherwise prints so. */
static bool is_worth_it(struct ctl *ctl, struct ctl_rpc *rpc, struct bytes endpoint,
                        int64_t percent, struct errmsg *em)
{
    if (percent == 0) return true;
    const Etcdserverpb__StatusResponse *s = ctl_status(ctl, rpc, em);
    if (s == NULL) return false;
    double free_bytes = (double)s->dbsize - (double)s->dbsizeinuse;
    int free_percent = s->dbsize > 0 && free_bytes > 0 ? (int)(100 * free_bytes / (double)s->dbsize)
                                                       : 0;
    if (free_percent >= percent) return true;
    CLI_SAY(&ctl->out, "Skipped etcd member[%s]. %d%% of its store is free\n", cli_text(endpoint),
            free_percent);
    return false;
}

/* Returns an exit code other than CLI_OK only if the command must end. */
static int defragment(struct ctl *ctl, const struct ctl_defrag_values *v, struct bytes *endpoint,
                      struct errmsg *em)
{
    const Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    const struct cli_words one = {endpoint, 1};
    struct ctl_rpc rpc = {.client = NULL};
    struct errmsg why = {""};
    int status = ctl_dial(ctl, &one, &rpc.client, em, &rpc.rc);
    if (status != CLI_OK && !ctl_skips_learner(ctl, v->cluster, *endpoint, rpc.rc)) return status;
    ctl_forget_error(ctl, em);
    if (status != CLI_OK) return CLI_OK;
    uint64_t start_ns = ctl_now_ns();
    const bool done = is_worth_it(ctl, &rpc, *endpoint, v->min_free_percent, &why) &&
                      ctl_call(ctl, &rpc, &request.base, &why) != NULL;
    const bool failed = rpc.rc < 0 && !ctl_skips_learner(ctl, v->cluster, *endpoint, rpc.rc);
    if (failed) ctl_note_cause(ctl, &rpc, &why);
    if (done || failed)
        tell(ctl, *endpoint, (int64_t)(ctl_now_ns() - start_ns), failed ? why.text : NULL);
    client_free(rpc.client);
    return CLI_OK;
}

static int ctl_defrag(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_defrag_values *v = call->values;
    struct cli_words endpoints;
    if (v->min_free_percent < 0 || v->min_free_percent > 100)
        return cli_fail(em, CLI_BAD_ARGS, "`--min-free-percent` must be from 0 to 100");
    int status = ctl_endpoints(ctl, call, &v->cluster, &endpoints, em);
    for (size_t i = 0; i < endpoints.count && status == CLI_OK; i++)
        status = defragment(ctl, v, &endpoints.items[i], em);
    /* What went wrong was said above, so nothing more is. */
    return status == CLI_OK && ctl->cause_rc < 0 ? (int)CLI_ERROR : status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct ctl_defrag_values, field)
static const struct cli_flag DEFRAG_ROWS[] = {
    {"cluster", CLI_BOOL, 0, AT(cluster), NULL, "use all endpoints in the cluster's member list",
     NULL},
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
