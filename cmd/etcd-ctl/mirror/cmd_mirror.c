/* make-mirror: its flags, the connection to the destination, and the order of its phases. */
#include <inttypes.h>

#include "../change/change.h"
#include "../following.h"
#include "../keys/call.h"
#include "../settings/context.h"
#include "mirror.h"
#include "os/thread.h"

/* As upstream, --rev 1 copies everything. */
static bool only_follows(const struct mirror_values *v)
{
    return v->revision > 1;
}

/* The flags that upstream lacks make the mirror read the destination too. */
static bool compares(const struct mirror_values *v)
{
    return v->once || v->delete_extra || v->checkpoint_file.len > 0;
}

/* --- before the first write ------------------------------------------------------------------- */

static bool has_dest_credentials(const struct mirror_values *v)
{
    return v->cert.len + v->key.len + v->cacert.len + v->user.len + v->password.len > 0 ||
           !v->insecure_transport;
}

static struct plan_rules rules_of(const struct mirror_values *v)
{
    const bool keeps_prefix = !v->no_dest_prefix && v->dest_prefix.len == 0;
    return (struct plan_rules){.command = PLAN_MIRROR,
                               .prefix = keeps_prefix ? v->prefix : v->dest_prefix,
                               .compares = true,
                               .deletes = v->delete_extra,
                               .dry_run = v->dry_run,
                               .keep_leased = v->keep_leased,
                               .allow_all = true, /* see check_prefixes() */
                               .allow_root = v->allow_root,
                               .allow_empty = v->allow_empty,
                               .leases = PLAN_LEASES_IGNORED,
                               .max_deletes = v->max_deletes};
}

/* These return what is wrong with the flags, or NULL. */

/* Only a flag that is omitted may stand for all keys, and not one whose value is empty. */
static const char *check_prefixes(const struct mirror_values *v, struct cli_call *call)
{
    struct plan_rules rules = rules_of(v);
    if ((v->prefix.len == 0 && ctl_flag_given(call, "prefix")) ||
        (v->dest_prefix.len == 0 && ctl_flag_given(call, "dest-prefix"))) {
        rules.prefix = BYTES_EMPTY;
        rules.allow_all = false;
    }
    return change_check_prefix(&rules);
}

static const char *check_guards(const struct mirror_values *v, struct cli_call *call)
{
    const bool limited = ctl_flag_given(call, "max-deletes");
    if (!v->delete_extra && limited) return "`--max-deletes` needs `--delete-extra`";
    if (!v->delete_extra && (v->allow_empty || v->allow_root || v->keep_leased))
        return "`--allow-empty`, `--allow-root` and `--keep-leased` need `--delete-extra`";
    return limited ? change_check_limit(v->max_deletes) : NULL;
}

static const char *check_copy(const struct mirror_values *v)
{
    if (v->delete_extra && only_follows(v))
        return "`--delete-extra` needs the copy that `--rev` skips";
    if (v->dry_run && (only_follows(v) || (v->checkpoint_file.len > 0 && !v->delete_extra)))
        return "`--dry-run` shows the copy that `--rev` skips, as `--checkpoint-file` does without "
               "`--delete-extra`; omit that flag";
    return NULL;
}

static int check_flags(const struct mirror_values *v, struct cli_call *call, struct errmsg *em)
{
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "make-mirror takes one destination argument");
    if (v->no_dest_prefix && v->dest_prefix.len > 0)
        return cli_fail(
            em, CLI_BAD_ARGS,
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
    if (context_is_named(call->args.items[0]) && has_dest_credentials(v))
        return cli_fail(
            em, CLI_BAD_ARGS,
            "a destination @CONTEXT has its own certificates and user; omit the flags for them");
    if (v->max_txn_ops < 0) return cli_fail(em, CLI_ERROR, "`--max-txn-ops` must not be negative");
    const char *problem = check_copy(v);
    if (problem == NULL) problem = check_prefixes(v, call);
    if (problem == NULL) problem = check_guards(v, call);
    return problem == NULL ? CLI_OK : cli_fail(em, CLI_BAD_ARGS, "%s", problem);
}

/* Only the timeouts and size limits of the source's flags apply to the destination. */
static int dial_destination(struct mirror *m, struct bytes endpoints)
{
    const struct mirror_values *v = m->v;
    struct ctl *ctl = m->ctl;
    if (context_is_named(endpoints)) return context_dial(ctl, endpoints, &m->dest, m->em);
    struct ctl settings = *ctl;
    settings.login = (struct ctl_login){.user = NULL};
    if (ctl_login_of(ctl, v->user, v->password, "Destination Password: ", &settings.login, m->em) !=
        CLI_OK)
        return CLI_ERROR;
    if (settings.login.user != NULL && settings.login.user[0] == '\0') settings.login.user = NULL;
    settings.globals.token = BYTES_EMPTY;
    settings.globals.cert = v->cert;
    settings.globals.key = v->key;
    settings.globals.cacert = v->cacert;
    settings.globals.insecure_transport = v->insecure_transport;
    settings.globals.insecure_skip_verify = false;
    return context_dial_list(&settings, endpoints, &ctl->arena, &m->dest, m->em);
}

/* Learns both cluster IDs and the current revision of the source, and whether only the source has
 * keys. */
static int probe(struct mirror *m, int64_t *current, bool *lacks_all)
{
    struct key_pager source = mirror_keys(m, false, 0);
    struct key_pager dest = mirror_keys(m, true, 0);
    int rc = key_pager_peek(&source, m->em);
    if (rc == 0 && (rc = key_pager_peek(&dest, m->em)) < 0) errmsg_prefix(m->em, "destination");
    m->source_id = source.cluster_id;
    m->dest_id = dest.cluster_id;
    *current = source.revision;
    *lacks_all = source.total > 0 && dest.total == 0;
    return rc;
}

/* Within one cluster, the source's own keys would be the extra ones. */
static int check_overlap(const struct mirror *m)
{
    const struct bytes a = m->v->prefix;
    const struct bytes b = m->rules.prefix;
    if (!m->v->delete_extra || m->source_id != m->dest_id || a.len == b.len) return 0;
    if (!key_has_prefix(a, b) && !key_has_prefix(b, a)) return 0;
    return CLI_INVALID(m->em,
                       "`--delete-extra` would delete keys of the source: both sides have the same "
                       "cluster ID, and one prefix contains the other");
}

/* Starting in the future would count the revisions before it as mirrored. */
static int check_start(const struct mirror *m, int64_t current)
{
    if (!compares(m->v) || m->v->revision <= current + 1) return 0;
    return CLI_INVALID(
        m->em,
        "`--rev` is in the future; with `--once` or `--checkpoint-file` it can be at most "
        "%" PRId64,
        current + 1);
}

/* Checks a source to which the checkpoint does not apply. */
static int check_restored(const struct mirror *m, int64_t current)
{
    struct errmsg state = {"has another lineage"};
    if (m->v->delete_extra) return 0;
    if (current < m->saved) errmsg_set(&state, "is only at %" PRId64, current);
    return CLI_INVALID(m->em,
                       "%s is at revision %" PRId64
                       ", but the source %s; if it was restored, --delete-extra copies it again",
                       cli_text(m->v->checkpoint_file), m->saved, state.text);
}

/* A checkpoint that has a lineage needs a response, unless the user may not ask. */
static int ask_source(struct mirror *m, uint64_t *lineage)
{
    struct client_call_opts call = ctl_follow_call(m->ctl, m->ctl->client);
    call.needs_leader = true;
    const uint64_t began_ns = ctl_now_ns();
    int rc = follow_ask_lineage(call, lineage);
    if (m->lineages.source == 0) return 0;
    while (rc == E_AGAIN && (m->timeout_ns == 0 || ctl_now_ns() - began_ns < m->timeout_ns)) {
        thread_pause(FOLLOW_PAUSE_NS);
        rc = follow_ask_lineage(call, lineage);
    }
    if (rc == 0 || rc == E_PERMISSION_DENIED) return 0;
    if (rc == E_AGAIN) rc = E_DEADLINE_EXCEEDED;
    (void)ctl_fail_as(m->ctl, CLI_ERROR, rc, m->em);
    errmsg_prefix(m->em, "cannot learn whether the source was restored");
    return rc;
}

/* Checks that the source, at revision `current`, continues the checkpoint, and notes its lineage.
 * The file keeps the old lineage until a copy begins, so a run that is refused changes nothing for
 * the next. */
static int check_source(struct mirror *m, int64_t current)
{
    uint64_t lineage = 0;
    int rc = ask_source(m, &lineage);
    if (rc < 0) return rc;
    const bool restored = current < m->saved || follow_lineage_changed(m->lineages.source, lineage);
    rc = restored ? check_restored(m, current) : 0;
    if (restored || lineage != 0) m->lineages.source = lineage;
    return rc;
}

/* --- the phases ------------------------------------------------------------------------------- */

/* Makes the copy due again, unless the user has asked for none. */
static void note_loss(struct mirror *m, const char *what)
{
    m->copying = !only_follows(m->v);
    cli_warn(&m->ctl->err, "the destination %s; %s", what,
             m->copying ? "copying the keys again"
                        : "a mirror without --rev would copy the keys again");
}

/* A destination without keys has lost them, unless the source had none at the checkpoint either. */
static int start_over_if_lost(struct mirror *m, int64_t current)
{
    struct key_pager then = mirror_keys(m, false, m->saved);
    if (m->saved == 0 || m->copying || m->v->delete_extra) return 0;
    const int rc = key_pager_peek(&then, m->em);
    if (rc != E_COMPACTED && then.total == 0) return rc;
    ctl_forget_error(m->ctl, m->em);
    note_loss(m, "has no keys, in spite of the checkpoint");
    if (m->copying) m->revision = current;
    return 0;
}

/* Brings the destination to a revision from which it can follow. */
static int begin(struct mirror *m, int64_t current)
{
    const struct mirror_values *v = m->v;
    if (m->saved > 0 && !v->delete_extra) return m->copying ? mirror_copy(m, true) : 0;
    m->revision = only_follows(v) ? v->revision - 1 : current;
    return only_follows(v) ? mirror_save(m) : mirror_copy(m, compares(v));
}

static int finish_once(struct mirror *m, int64_t current)
{
    int rc = mirror_follow(m, current);
    if (rc == 0 && !only_follows(m->v)) rc = mirror_verify(m);
    if (rc == 0) mirror_print_count(m);
    return rc;
}

/* Only a mirror that compares may read the destination. Others learn from their writes. */
static int read_dest_revision(struct mirror *m)
{
    struct key_pager dest = mirror_keys(m, true, 0);
    const int rc = compares(m->v) ? key_pager_peek(&dest, m->em) : 0;
    if (dest.revision > 0) m->dest_revision = dest.revision;
    m->dest_went_back = false;
    return rc;
}

/* A restore may have changed the destination's ID, by which the next run knows the checkpoint. */
static int copy_again(struct mirror *m)
{
    struct key_pager dest = mirror_keys(m, true, 0);
    int rc = compares(m->v) ? key_pager_peek(&dest, m->em) : 0;
    if (rc < 0) return rc;
    m->dest_id = dest.cluster_id;
    rc = check_overlap(m);
    return rc < 0 ? rc : mirror_copy(m, compares(m->v));
}

static int follow_for_ever(struct mirror *m)
{
    int rc = 0;
    while (rc == 0 && (rc = read_dest_revision(m)) == 0) {
        rc = mirror_follow(m, INT64_MAX);
        if (m->dest_went_back && rc == E_INVAL) {
            m->copying = !only_follows(m->v); /* by the next run, since this one ends */
        } else if (m->dest_went_back) {
            note_loss(m, "was restored, or went back to an earlier revision");
        }
        if (rc < 0 && m->copying) (void)mirror_save(m);
        if ((rc == E_COMPACTED || rc == E_FUTURE_REV) && m->v->delete_extra) {
            ctl_forget_error(m->ctl, m->em);
            m->revision = 0;
            m->copying = true;
            rc = 0;
        }
        if (rc == 0 && m->copying) rc = copy_again(m);
    }
    return rc;
}

/* Finds the position to resume at, and the current revision of the source. */
static int prepare(struct mirror *m, int64_t *current)
{
    bool lacks_all = false;
    int rc = compares(m->v) ? probe(m, current, &lacks_all) : 0;
    if (rc == 0) rc = check_overlap(m);
    if (rc == 0) rc = check_start(m, *current);
    if (rc == 0) rc = mirror_load(m);
    if (rc == 0) rc = check_source(m, *current);
    return rc == 0 && lacks_all ? start_over_if_lost(m, *current) : rc;
}

static int check_destination(struct mirror *m)
{
    if (mirror_dest_was_restored(m) && !m->copying && !m->v->delete_extra)
        note_loss(m, "was restored");
    return mirror_check_loop(m);
}

static int copy_and_follow(struct mirror *m, int64_t current)
{
    int rc = check_destination(m);
    if (rc == 0) rc = begin(m, current);
    if (rc == 0) rc = mirror_save_lineages(m);
    if (rc < 0) return rc;
    return m->v->once ? finish_once(m, current) : follow_for_ever(m);
}

static int run(struct mirror *m)
{
    int64_t current = 0;
    int rc = prepare(m, &current);
    if (rc == 0) rc = m->v->dry_run ? mirror_list(m) : copy_and_follow(m, current);
    if (rc == 0) return CLI_OK;
    (void)cli_explain(rc, m->em);
    if (rc == E_COMPACTED && m->saved > 0 && !m->v->delete_extra)
        errmsg_advise(m->em, rc, "--delete-extra brings the mirror up to date");
    return m->is_refused ? CLI_CONDITION_FALSE : CLI_ERROR;
}

static int ctl_make_mirror(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct mirror_values values = *(const struct mirror_values *)call->values;
    const struct mirror_values *v = &values;
    struct mirror m = {.ctl = ctl, .v = v, .em = em, .rules = rules_of(v)};
    values.once |= v->dry_run;
    int status = check_flags(v, call, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK && v->dry_run && ctl->printer.format != CLI_SIMPLE &&
        ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "`--dry-run` supports the formats simple and jsonl");
    if (status == CLI_OK) status = dial_destination(&m, call->args.items[0]);
    if (status != CLI_OK) return status;
    if ((v->once || ctl->timeout_given) && ctl->globals.command_timeout_ns > 0)
        m.timeout_ns = (uint64_t)ctl->globals.command_timeout_ns;
    m.reported_ns = ctl_now_ns();
    mirror_init(&m);
    status = run(&m);
    mirror_deinit(&m);
    client_free(m.dest);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct mirror_values, field)

static const struct cli_flag ROWS[] = {
    {"prefix", CLI_STRING, 0, AT(prefix), NULL, "mirror only the keys with this prefix", NULL},
    {"rev", CLI_INT, 0, AT(revision), NULL,
     "skip the initial copy, and apply the changes from this revision on", NULL},
    {"max-txn-ops", CLI_INT, 0, AT(max_txn_ops), "128",
     "maximum number of operations in one transaction at the destination", NULL},
    {"dest-prefix", CLI_STRING, 0, AT(dest_prefix), NULL,
     "at the destination, replace --prefix with this prefix", NULL},
    {"no-dest-prefix", CLI_BOOL, 0, AT(no_dest_prefix), NULL,
     "at the destination, remove --prefix from the keys", NULL},
    {"dest-cert", CLI_STRING, 0, AT(cert), NULL, "client certificate for the destination", NULL},
    {"dest-key", CLI_STRING, 0, AT(key), NULL, "private key of --dest-cert", NULL},
    {"dest-cacert", CLI_STRING, 0, AT(cacert), NULL, "CA bundle for verifying the destination",
     NULL},
    {"dest-insecure-transport", CLI_BOOL, 0, AT(insecure_transport), "true",
     "connect to the destination without TLS unless a TLS flag or an https URL is given", NULL},
    {"dest-user", CLI_STRING, 0, AT(user), NULL,
     "name[:password] to log in with at the destination; prompts if there is no password", NULL},
    {"dest-password", CLI_STRING, 0, AT(password), NULL, "password for --dest-user", NULL},
    {"checkpoint-file", CLI_STRING, 0, AT(checkpoint_file), NULL,
     "record the mirrored revision in this file, and continue from it after a restart", NULL},
    {"once", CLI_BOOL, 0, AT(once), NULL,
     "copy up to the source's current revision, verify the destination, and exit", NULL},
    {"delete-extra", CLI_BOOL, 0, AT(delete_extra), NULL,
     "delete keys under the destination prefix that the source lacks, within --max-deletes", NULL},
    {"max-deletes", CLI_STRING, 0, AT(max_deletes), NULL,
     "let --delete-extra delete up to N or N% of the keys; beyond that, change nothing and exit "
     "with 9",
     NULL},
    {"allow-empty", CLI_BOOL, 0, AT(allow_empty), NULL,
     "let --delete-extra delete keys although the source has none", NULL},
    {"allow-root", CLI_BOOL, 0, AT(allow_root), NULL,
     "let --delete-extra accept the destination prefix /", NULL},
    {"keep-leased", CLI_BOOL, 0, AT(keep_leased), NULL,
     "with --delete-extra: do not delete extra keys that have a lease", NULL},
    {"dry-run", CLI_BOOL, 0, AT(dry_run), NULL,
     "list the keys that the first copy would create, update or delete, and exit", NULL}};

const struct cli_command ctl_make_mirror_command = {
    .name = "make-mirror",
    .usage = "[options] <destination>",
    .brief = "Mirror keys to another cluster",
    .details =
        "Copy keys to another cluster, then apply their changes as they happen.\n\n"
        "The source is the cluster of --endpoints. <destination> is a list of endpoints, or "
        "@CONTEXT. Leases are not copied, but the deletion of an expired key is. The "
        "command runs until it is interrupted, and prints the number of keys written every "
        "30 seconds. With --once, it prints that number at the end.\n\n"
        "Without --checkpoint-file or --rev, every start copies all keys again. Without "
        "--delete-extra, keys that exist only at the destination are kept. That flag "
        "deletes them only within --max-deletes, since a source that has lost its data lacks them "
        "too. Try it with --dry-run first. The deletions that the mirror follows have no limit.\n\n"
        "Examples:\n"
        "  etcd-ctl make-mirror standby:2379 --prefix /app/ --checkpoint-file mirror.json\n"
        "  etcd-ctl make-mirror standby:2379 --prefix /app/ --once --delete-extra \\\n"
        "      --max-deletes 10% --checkpoint-file mirror.json",
    .group = CTL_GROUP_UTILITY,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct mirror_values),
    .run = ctl_make_mirror,
};
