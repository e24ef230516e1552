/* Getting a snapshot that can be trusted: the choice of a member, and the comparison with another.
 *
 * The snapshot comes from one of the given endpoints. Any member may confirm it. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "../survey/survey.h"
#include "backup.h"
#include "base/err.h"

enum { LINEAGE_POLLS_MAX = 250, LINEAGE_POLL_NS = 20 * 1000 * 1000 };

/* The outcome of one member's turn. */
enum attempt { SAVED, MEMBER_FAILED, HOPELESS };

struct taking {
    struct backup_run *b;
    struct survey survey;
    struct probe *ranked[DIAGNOSIS_MEMBERS_MAX]; /* possible sources, the best first */
    size_t count;
};

static const char *label(const struct probe *p)
{
    return p->facts.endpoint[0] != '\0' ? p->facts.endpoint : p->facts.name;
}

/* --- the members ------------------------------------------------------------------------------ */

static bool is_corrupt(struct probe *p)
{
    struct errmsg ignored = {""};
    const Etcdserverpb__AlarmResponse *alarms =
        p->facts.status->n_errors > 0 ? ctl_alarms(p->ctl, PROBE_RPC(p), &ignored) : NULL;
    for (size_t i = 0; alarms != NULL && i < alarms->n_alarms; i++) {
        const Etcdserverpb__AlarmMember *a = alarms->alarms[i];
        const bool may_answer = p->facts.proxy || a->memberid == p->facts.id;
        if (a->alarm == ETCDSERVERPB__ALARM_TYPE__CORRUPT && may_answer) return true;
    }
    return false;
}

/* Such a member serves no linearizable read, but may hold the last copy of the data. */
static bool is_last_resort(const struct probe *p)
{
    return diagnosis_has_reason(&p->facts, HEALTH_FILES_GONE) && !diagnosis_is_closed(&p->facts);
}

/* After a linearizable read, a member has every write that was acknowledged before it. */
static void examine(void *arg, struct probe *p, size_t index)
{
    if (is_last_resort(p)) return;
    if (p->facts.status->islearner) errmsg_set(&p->facts.why, "it is a learner");
    probe_read(p);
    if (!p->facts.serves || !is_corrupt(p)) return;
    errmsg_set(&p->facts.why, "it has a CORRUPT alarm");
    p->facts.serves = false;
}

/* Those that serve first, and proxies last among them; then by fewer problems, followers, and
 * more applied entries. */
static int by_rank(const void *a, const void *b)
{
    const Etcdserverpb__StatusResponse *x = (*(struct probe *const *)a)->facts.status;
    const Etcdserverpb__StatusResponse *y = (*(struct probe *const *)b)->facts.status;
    const bool x_leads = x->leader == x->header->member_id;
    const bool y_leads = y->leader == y->header->member_id;
    const bool x_serves = (*(struct probe *const *)a)->facts.serves;
    if (x_serves != (*(struct probe *const *)b)->facts.serves) return x_serves ? -1 : 1;
    const bool x_is_proxy = (*(struct probe *const *)a)->facts.proxy;
    if (x_is_proxy != (*(struct probe *const *)b)->facts.proxy) return x_is_proxy ? 1 : -1;
    if (x->n_errors != y->n_errors) return x->n_errors < y->n_errors ? -1 : 1;
    if (x_leads != y_leads) return x_leads ? 1 : -1;
    return (x->raftappliedindex < y->raftappliedindex) -
           (x->raftappliedindex > y->raftappliedindex);
}

static int rank_members(struct taking *t, struct errmsg *em)
{
    struct survey *s = &t->survey;
    int status = survey_init(s, t->b->ctl, em);
    if (status == CLI_OK) status = survey_refresh(s, em);
    if (status != CLI_OK) return status;
    survey_each(s, examine, NULL);
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (p->facts.foreign && probe_is_given(p))
            return cli_fail(em, CLI_ERROR, "%s: %s; give the endpoints of one cluster", label(p),
                            p->facts.why.text);
        const bool usable = p->facts.serves || (p->facts.status != NULL && is_last_resort(p));
        if (usable) t->ranked[t->count++] = p;
        if (!usable && (probe_is_given(p) || p->facts.split_off != NULL))
            cli_warn(&t->b->ctl->err, "skipping %s: %s", label(p), p->facts.why.text);
    }
    qsort(t->ranked, t->count, sizeof *t->ranked, by_rank);
    return CLI_OK;
}

/* --- the comparison --------------------------------------------------------------------------- */

/* Returns the member's hash of the same revisions as in the snapshot, or NULL with the reason. */
static const Etcdserverpb__HashKVResponse *hash_of(const struct backup_run *b, struct probe *p,
                                                   int64_t revision, struct errmsg *why)
{
    const struct backup_content *c = &b->manifest.content;
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct ctl_rpc *rpc = PROBE_RPC(p);
    if (b->ctl->globals.command_timeout_ns < b->v->stall_timeout_ns)
        rpc->timeout_ns = b->v->stall_timeout_ns;
    request.revision = revision;
    const Etcdserverpb__HashKVResponse *h = ctl_call(b->ctl, rpc, &request.base, why);
    if (h == NULL) return NULL;
    /* Before 3.6 the response does not name its revision. */
    int64_t hashed = h->hash_revision != 0 ? h->hash_revision : revision;
    if (h->header == NULL || h->header->member_id != p->facts.id) {
        errmsg_set(why, "another member has responded at its address");
    } else if (hashed != c->revision || h->compact_revision != c->compact_revision) {
        errmsg_set(why, "its hash covers other revisions, because of a compaction");
    } else {
        return h;
    }
    return NULL;
}

static const Etcdserverpb__HashKVResponse *ask(const struct backup_run *b, struct probe *p,
                                               struct errmsg *why)
{
    const struct backup_content *c = &b->manifest.content;
    probe_read(p);
    *why = p->facts.why;
    if (!p->facts.serves) return NULL;
    const Etcdserverpb__HashKVResponse *h = hash_of(b, p, c->revision, why);
    /* The compacted revision itself can only be hashed as the current one. */
    return h == NULL && c->revision == c->compact_revision ? hash_of(b, p, 0, why) : h;
}

static int confirm(struct taking *t, const struct probe *source, struct errmsg *em)
{
    struct backup_manifest *m = &t->b->manifest;
    struct errmsg why = {"no other member is healthy"};
    if (source->facts.proxy)
        errmsg_set(&why, "the gRPC proxy does not say which member has sent it");
    for (size_t i = 0; i < t->count && !source->facts.proxy; i++) {
        struct probe *p = t->ranked[i];
        if (p->facts.id == source->facts.id || !p->facts.serves) continue;
        const Etcdserverpb__HashKVResponse *h = ask(t->b, p, &why);
        errmsg_prefix(&why, "%s", label(p));
        if (h == NULL) continue;
        if (h->hash != m->content.hash)
            return cli_fail(em, CLI_ERROR,
                            "the members have different data at revision %" PRId64 ": the hash is "
                            "%" PRId64 " at %s and %" PRIu32 " at %s; no backup was saved, so run "
                            "`snapshot save` for each member, and then `doctor`; "
                            "see \"The members' data differs\" in troubleshooting.md",
                            m->content.revision, m->content.hash, label(source), h->hash, label(p));
        m->confirmed = true;
        m->confirmed_by = p->facts.id;
        return CLI_OK;
    }
    if (t->survey.count > 1 || source->facts.proxy)
        cli_warn(&t->b->ctl->err, "the backup is not cross-checked: %s", why.text);
    return CLI_OK;
}

/* --- the snapshot ----------------------------------------------------------------------------- */

/* A member that has just been founded or restored gets its lineage within moments. A backup without
 * it would never be deleted. Only a metric tells such a member from one that will have none. */
static void await_lineage(struct probe *p)
{
    struct prom_sample sample;
    size_t at = 0;
    probe_fetch_metrics(p);
    if (!prom_next(p->facts.metrics, "etcd_server_other_history_peers", &at, &sample)) return;
    for (int i = 0; i < LINEAGE_POLLS_MAX && p->facts.status->historyid == 0 && p->facts.rc == 0;
         i++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = LINEAGE_POLL_NS}, NULL);
        probe_update_status(p);
    }
}

/* In a mixed cluster only some members know the lineage. */
static uint64_t lineage_of(const struct taking *t, struct probe *source)
{
    uint64_t id = source->facts.status->historyid;
    for (size_t i = 0; i < t->count && id == 0; i++)
        id = t->ranked[i]->facts.status->historyid;
    if (id == 0) await_lineage(source);
    return id != 0 ? id : source->facts.status->historyid;
}

static void describe(struct taking *t, struct probe *p)
{
    struct backup_manifest *m = &t->b->manifest;
    m->cluster_id = t->survey.cluster_id;
    m->lineage_id = lineage_of(t, p);
    m->member_id = p->facts.id;
    (void)snprintf(m->server_version, sizeof m->server_version, "%s", p->facts.status->version);
    backup_moment_now(&m->taken);
}

static enum attempt save_from(struct taking *t, struct probe *p, int fd, struct errmsg *em)
{
    struct backup_run *b = t->b;
    struct ctl_download d = {.client = p->client,
                             .fd = fd,
                             .path = b->temp_dir,
                             .stall_ns = (uint64_t)b->v->stall_timeout_ns};
    if (ftruncate(fd, 0) < 0 || lseek(fd, 0, SEEK_SET) < 0) {
        errmsg_set(em, "%s: %s", b->temp_dir, err_text(err_from_errno(errno)));
        return HOPELESS;
    }
    describe(t, p);
    /* The token may have expired while other members were tried, and a stream does not renew it.
     * If the login fails, as without a quorum, the old token may still do. */
    (void)client_login(p->client, &(struct client_status){GRPC_OK, ""});
    if (ctl_snapshot_download(b->ctl, &d, em) != CLI_OK)
        return d.write_failed ? HOPELESS : MEMBER_FAILED;
    b->manifest.snapshot_bytes = (int64_t)d.bytes;
    if (backup_exec_inspect(b, fd, em) != CLI_OK) {
        errmsg_prefix(em, "cannot verify the snapshot");
        return MEMBER_FAILED;
    }
    /* Behind a proxy, another member may have served the read. */
    int64_t reached = p->facts.status->header->revision;
    if (p->facts.read_revision > reached) reached = p->facts.read_revision;
    if (b->manifest.content.revision >= reached) return SAVED;
    errmsg_set(em, "the snapshot has revision %" PRId64 ", but the member was at %" PRId64,
               b->manifest.content.revision, reached);
    return MEMBER_FAILED;
}

static int fail_without_source(const struct taking *t, struct errmsg *em)
{
    for (size_t i = 0; i < t->survey.count; i++) {
        const struct probe *p = t->survey.probes[i];
        if (p->facts.rc != E_AUTH_FAILED) continue;
        return ctl_fail_as(t->b->ctl, CLI_BAD_CONNECTION, p->facts.rc, em);
    }
    return cli_fail(em, CLI_BAD_CONNECTION,
                    "no endpoint is healthy and current; run `doctor`, or `snapshot save` to save "
                    "a member as it is");
}

static int save_from_best(struct taking *t, int fd, struct errmsg *em)
{
    bool tried = false;
    for (size_t i = 0; i < t->count; i++) {
        struct probe *p = t->ranked[i];
        struct errmsg why = {""};
        if (!probe_is_given(p)) continue;
        enum attempt outcome = save_from(t, p, fd, &why);
        if (outcome == SAVED && !p->facts.serves)
            cli_warn(&t->b->ctl->err,
                     "the files of %s are gone, so the backup lacks any write that the other "
                     "members have taken since; run `doctor`",
                     label(p));
        if (outcome == SAVED) return confirm(t, p, em);
        p->facts.serves = false;
        if (outcome == HOPELESS)
            return cli_fail(em, CLI_ERROR,
                            "%s; free enough space there for the whole snapshot, or set TMPDIR",
                            why.text);
        cli_warn(&t->b->ctl->err, "skipping %s: %s", label(p), why.text);
        errmsg_set(em, "no endpoint gave a valid snapshot; the last was %s: %s", label(p),
                   why.text);
        tried = true;
    }
    return tried ? CLI_ERROR : fail_without_source(t, em);
}

int backup_take(struct backup_run *b, int fd, struct errmsg *em)
{
    struct taking t = {.b = b};
    int status = rank_members(&t, em);
    if (status == CLI_OK) status = save_from_best(&t, fd, em);
    survey_deinit(&t.survey);
    if (status == CLI_OK) ctl_forget_error(b->ctl, em);
    return status;
}
