/* snapshot confirm: proves that a restored cluster has taken the place of the old one. */
#include <inttypes.h>
#include <unistd.h>

#include "../survey/survey.h"
#include "backup/receipt.h"
#include "base/err.h"
#include "diagnosis/links.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "wal/wal_fs.h"

static int read_receipt(const char *given, struct backup_receipt *out, struct errmsg *em)
{
    const struct disk *d = os_disk();
    struct wal_path inside;
    struct disk_stat st;
    struct buf text;
    const bool is_dir = d->stat(d->arg, given, &st) == 0 && st.is_dir &&
                        wal_fs_join(given, BACKUP_RECEIPT_NAME, &inside, NULL) == 0;
    const char *path = is_dir ? inside.text : given;
    buf_init(&text, &os_heap, BACKUP_RECEIPT_BYTES_MAX);
    int rc = strcmp(given, "-") == 0 ? file_read_fd(STDIN_FILENO, &text, em)
                                     : file_read_all(d, path, &text, em);
    if (rc == 0) rc = backup_receipt_parse(buf_bytes(&text), path, out, em);
    buf_deinit(&text);
    if (rc == 0) return CLI_OK;
    if (rc != E_UNSUPPORTED)
        errmsg_advise(em, rc, "name the --output-dir of `snapshot restore --all`");
    return CLI_ERROR;
}

static void read_from(void *arg, struct probe *p, size_t index)
{
    if (probe_read(p) == E_NOT_SUPPORTED_FOR_LEARNER) errmsg_set(&p->facts.why, "it is a learner");
    probe_fetch_metrics(p);
}

enum verdict { SERVES, WAITS, SILENT, REFUSES, OTHER, SPLIT, VERDICTS };

/* A login stalls at a member that runs without a majority. */
static enum verdict judge_without_status(const struct probe *p)
{
    if (p->facts.split_off != NULL) return SPLIT;
    if (p->facts.rc == E_AUTH_FAILED || p->facts.rc == E_USER_EMPTY ||
        p->facts.rc == E_PERMISSION_DENIED)
        return REFUSES;
    return p->facts.rc == 0 || p->facts.login_stalls ? OTHER : SILENT;
}

/* With the old token, only the revision tells the old cluster from the new one. */
static enum verdict judge(struct probe *p, const struct backup_receipt *r)
{
    if (p->facts.status == NULL) return judge_without_status(p);
    if (p->facts.status->header->revision >= (int64_t)r->revision)
        return p->facts.serves ? SERVES : WAITS;
    errmsg_set(&p->facts.why, "its revision %" PRId64 " is below the restore's",
               p->facts.status->header->revision);
    return OTHER;
}

struct tally {
    uint64_t endpoints[VERDICTS];
    uint64_t voters;    /* of the member list, or else of the receipt */
    uint64_t unreached; /* members that run, but not at their recorded peer URLs */
    uint64_t unlisted;  /* silent endpoints that are no member's */
};

static void print_endpoints(struct cli_out *out, const struct survey *s,
                            const struct backup_receipt *r, struct tally *t)
{
    static const char *const TEXTS[VERDICTS] = {
        [SERVES] = "serves the restored data",
        [WAITS] = "has the restored data, but does not serve",
        [SILENT] = "is silent",
        [REFUSES] = "refuses the credentials",
        [OTHER] = "is not known to have the restored data",
        [SPLIT] = "serves as a separate cluster"};
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        if (p->facts.endpoint[0] == '\0') continue;
        const enum verdict v = judge(p, r);
        t->endpoints[v]++;
        t->unlisted += v == SILENT && p->facts.id == 0;
        cli_printf_visible(out, "%s %s%s%s\n", p->facts.endpoint, TEXTS[v], v == SERVES ? "" : ": ",
                           v == SERVES ? "" : p->facts.why.text);
    }
}

/* A voter that has not started since the restore has no endpoint, and appears only here. */
static void print_members(struct cli_out *out, const struct survey *s,
                          const struct backup_receipt *r, struct tally *t)
{
    const struct diagnosis_cluster facts = survey_facts(s);
    for (size_t i = 0; i < s->count; i++) {
        struct probe *p = s->probes[i];
        struct errmsg why = {""};
        if (p->facts.id == 0) continue;
        const bool missed = diagnosis_links_miss(&facts, &p->facts, &why);
        const char *state = p->facts.status == NULL && !missed ? "is absent" : "does not serve";
        if (p->facts.status != NULL && judge(p, r) == SERVES) state = "serves";
        t->voters += !p->facts.learner;
        t->unreached += missed;
        cli_printf_visible(out, "%s %s %s%s%s\n", p->facts.learner ? "Learner" : "Voter",
                           p->facts.name, state, missed ? "; " : "", why.text);
    }
}

static bool has_majority(const struct tally *t)
{
    return t->endpoints[SERVES] > t->voters / 2;
}

#define UNFORCE "delete --force-new-cluster from the settings of every member, and restore again"

static int conclude(const struct survey *s, const struct backup_receipt *r, const struct tally *t,
                    struct errmsg *em)
{
    if (t->endpoints[SPLIT] > 0)
        return cli_fail(em, CLI_ERROR, "the members serve as separate clusters; " UNFORCE);
    if (t->endpoints[OTHER] > 0)
        return cli_fail(em, CLI_ERROR,
                        "%" PRIu64 " of the endpoints may still serve the old data; stop those "
                        "members, and run `etcd-utl snapshot install` with their settings",
                        t->endpoints[OTHER]);
    if (t->endpoints[REFUSES] > 0)
        return cli_fail(em, CLI_ERROR,
                        "not all endpoints could be checked; repeat only this command, with "
                        "credentials that were valid at the time of the backup");
    /* The members that a forced one has removed exit. */
    if (t->voters == 1 && r->voters > 1 && t->unlisted > 0)
        return cli_fail(em, CLI_ERROR,
                        "only one of the %" PRIu64 " restored voters is still a member; " UNFORCE
                        "; if you have removed the others, leave out their endpoints",
                        r->voters);
    if (t->unreached > 0 && has_majority(t))
        return cli_fail(em, CLI_ERROR,
                        "the cluster serves, but may not survive a failure, since a member cannot "
                        "be reached by its peers; " DIAGNOSIS_LINKS_ADVICE
                        "; then repeat only this command");
    /* Without the list, the survey cannot tell that two endpoints are one member. */
    if (has_majority(t) && s->has_members) return CLI_OK;
    /* Members that have never reached a majority are silent, so the cause is not known here. */
    return cli_fail(em, CLI_ERROR,
                    "only %" PRIu64 " of the %" PRIu64 " restored members serve; start the others, "
                    "or read their logs; if machines have new addresses or are gone, restore again "
                    "with the present members in --initial-cluster; "
                    "see \"Restoring a cluster\" in backup.md",
                    t->endpoints[SERVES], t->voters);
}

static int report(struct cli_out *out, const struct survey *s, const struct backup_receipt *r,
                  struct errmsg *em)
{
    struct tally t = {.voters = s->has_members ? 0 : r->voters};
    for (size_t i = 0; i < s->count; i++) {
        if (!s->probes[i]->facts.proxy) continue;
        return cli_fail(em, CLI_ERROR,
                        "%s is a gRPC proxy, which hides the members; give their own endpoints",
                        s->probes[i]->facts.endpoint);
    }
    print_endpoints(out, s, r, &t);
    if (s->has_members) print_members(out, s, r, &t);
    const int status = conclude(s, r, &t, em);
    if (status != CLI_OK) return status;
    if (t.voters < r->voters)
        cli_warn(&s->ctl->err,
                 "the restore had %" PRIu64 " voters, but the cluster has %" PRIu64
                 "; unless you have removed the others, " UNFORCE,
                 r->voters, t.voters);
    cli_printf(out, "%" PRIu64 " of %" PRIu64 " voters serve, so %" PRIu64 " more may fail.\n",
               t.endpoints[SERVES], t.voters, t.endpoints[SERVES] - t.voters / 2 - 1);
    cli_printf(out, "The restore is confirmed: cluster %" PRIx64 " serves.\n", r->cluster_id);
    if (t.endpoints[SILENT] > 0)
        cli_put(out, "Do not start a silent member on its old data: install the restore there "
                     "first.\n");
    if (t.endpoints[SERVES] < t.voters)
        cli_put(out, "If an absent voter is gone for good, run `etcd-ctl member remove NAME`.\n");
    return CLI_OK;
}

int ctl_snapshot_confirm(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct backup_receipt receipt;
    struct survey s = {.count = 0};
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "snapshot confirm needs one argument, the --output-dir of the restore");
    int status = read_receipt(cli_text(call->args.items[0]), &receipt, em);
    if (status == CLI_OK) status = ctl_settings(ctl, call, em);
    if (status != CLI_OK) return status;
    if (ctl->printer.format != CLI_SIMPLE)
        return cli_fail(em, CLI_BAD_FEATURE, "%s not supported as output format",
                        cli_text(ctl->globals.write_out));
    ctl->quiet_connects = true;
    status = survey_init(&s, ctl, em);
    s.cluster_id = receipt.cluster_id;
    s.diagnoses_logins = true;
    if (status == CLI_OK) status = survey_refresh(&s, em);
    if (status == CLI_OK) survey_each(&s, read_from, NULL);
    if (status == CLI_OK) survey_await_links(&s, ctl->globals.command_timeout_ns);
    if (status == CLI_OK) status = report(&ctl->out, &s, &receipt, em);
    survey_deinit(&s);
    return status;
}
