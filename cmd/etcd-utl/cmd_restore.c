/* snapshot restore: one member, or with --all a whole cluster. */
#include <inttypes.h>
#include <stdio.h>

#include "backup/clock.h"
#include "backup/revision.h"
#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "offline/dir/paths.h"
#include "offline/restore.h"
#include "os/heap.h"
#include "restore_auto.h"
#include "restore_source.h"
#include "snap/datadir.h"
#include "utl.h"

#define AT(field) offsetof(struct utl_restore_values, field)

const struct cli_flag utl_restore_rows[UTL_RESTORE_ROWS] = {
    {"data-dir", CLI_STRING, 0, AT(data_dir), NULL, "data directory to create (default NAME.etcd)",
     NULL},
    {"wal-dir", CLI_STRING, 0, AT(wal_dir), NULL,
     "WAL directory to create (default DATA-DIR/member/wal)", NULL},
    {"initial-cluster", CLI_STRING, 0, AT(initial_cluster), "default=http://localhost:2380",
     "members of the new cluster: NAME=PEERURL,...; with --all, the default is the snapshot's "
     "voters",
     NULL},
    {"initial-cluster-token", CLI_STRING, 0, AT(token), "etcd-cluster",
     "token that makes the new cluster's IDs unique; if one run makes the whole cluster without a "
     "number in --bump-revision, the default is a new one",
     NULL},
    {"initial-advertise-peer-urls", CLI_LIST, 0, AT(peer_urls), "http://localhost:2380",
     "this member's peer URLs", NULL},
    {"name", CLI_STRING, 0, AT(name), "default", "this member's name", NULL},
    {"skip-hash-check", CLI_BOOL, 0, AT(skip_hash_check), NULL,
     "accept a file without a SHA-256, such as a copy of member/snap/db", NULL},
    {"initial-memory-map-size", CLI_INT, 0, AT(map_bytes), "10737418240",
     "accepted for compatibility and ignored", NULL},
    {"bump-revision", CLI_STRING, 0, AT(bump_revision), NULL,
     "number to add to the revision, in place of the automatic raise (auto); 0 keeps the revisions "
     "and their history",
     "auto"},
    {"mark-compacted", CLI_BOOL, 0, AT(mark_compacted), NULL,
     "mark all earlier revisions as compacted; required if --bump-revision is a number", NULL},
    {"all", CLI_BOOL, 0, AT(all), NULL,
     "restore every member of --initial-cluster into OUTPUT-DIR/NAME", NULL},
    {"only", CLI_BOOL, 0, AT(only), NULL,
     "with --bump-revision auto: restore only the member --name; the others must start empty with "
     "--auto-rejoin, and copy its data",
     NULL},
    {"output-dir", CLI_STRING, 0, AT(output_dir), NULL,
     "with --all: parent directory for the members", NULL},
    {"replay", CLI_STRING, 0, AT(replay), NULL,
     "apply the later writes from this WAL archive or data directory to the snapshot", NULL},
    {"to-revision", CLI_INT, 0, AT(to_revision), NULL, "with --replay: stop at this revision",
     NULL},
    {"to-index", CLI_INT, 0, AT(to_index), NULL, "with --replay: stop after this raft index", NULL},
    {"to-time", CLI_STRING, 0, AT(to_time), NULL, "with --replay: stop at this time (RFC 3339)",
     NULL},
    {"to-storage", CLI_STRING, 0, AT(storage), "lmdb",
     "storage engine: lmdb, or bbolt for upstream's server", "lmdb bbolt"},
    {"dry-run", CLI_BOOL, 0, AT(dry_run), NULL, "run all checks but write nothing", NULL}};

enum { MEMBERS_MAX = 64 };

static bool to_bbolt(const struct utl_restore_values *v)
{
    return bytes_eq(v->storage, bytes_str("bbolt"));
}

/* An unset shell variable must not turn into a restore of another point in time. */
static int check_replay_flags(const struct utl_restore_values *v, const struct cli_call *call,
                              struct errmsg *em)
{
    bool by_revision = utl_given(call, "to-revision");
    bool by_index = utl_given(call, "to-index");
    bool by_time = utl_given(call, "to-time");
    const char *flag = by_revision ? "--to-revision" : by_index ? "--to-index" : "--to-time";
    if (utl_given(call, "replay") && v->replay.len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "--replay is empty: give a directory of WAL segments");
    if (by_revision + by_index + by_time == 0) return CLI_OK;
    if (by_revision + by_index + by_time > 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "give only one of --to-revision, --to-index and --to-time");
    if (v->replay.len == 0) return cli_fail(em, CLI_BAD_ARGS, "%s needs --replay", flag);
    if (!by_time && (by_revision ? v->to_revision : v->to_index) < 1)
        return cli_fail(em, CLI_BAD_ARGS, "%s must be 1 or more", flag);
    return CLI_OK;
}

static bool is_auto(const struct utl_restore_values *v)
{
    return bytes_eq(v->bump_revision, bytes_str("auto"));
}

/* What is neither "auto" nor a number gets the error of any numeric flag. */
static int parse_bump(const struct utl_restore_values *v, struct cli_call *call, int64_t *out,
                      struct errmsg *em)
{
    if (!utl_given(call, "bump-revision") || is_auto(v) ||
        text_parse_int(v->bump_revision, 0, out, em) == 0)
        return CLI_OK;
    errmsg_prefix(em, "invalid argument \"%s\" for \"--bump-revision\" flag",
                  cli_text(v->bump_revision));
    call->show_usage = true;
    return CLI_ERROR;
}

static int check_only(const struct utl_restore_values *v, const struct cli_call *call,
                      struct errmsg *em)
{
    if (!v->only || (is_auto(v) && utl_given(call, "name"))) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "--only needs --bump-revision auto and --name");
}

static int check_flags(const struct utl_restore_values *v, const struct cli_call *call,
                       int64_t bump, struct errmsg *em)
{
    if (call->args.count != 1) {
        return cli_fail(em, CLI_BAD_ARGS, "snapshot restore requires exactly one argument");
    }
    if (is_auto(v) ? utl_given(call, "mark-compacted") && !v->mark_compacted
                   : (bump > 0) != v->mark_compacted) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "--mark-compacted and a --bump-revision above 0 need each other");
    }
    if (bump < 0) return cli_fail(em, CLI_BAD_ARGS, "--bump-revision must not be negative");
    if (v->all != (v->output_dir.len > 0)) {
        return cli_fail(em, CLI_BAD_ARGS, "--all and --output-dir must be used together");
    }
    if (v->all && (utl_given(call, "data-dir") || utl_given(call, "name") ||
                   utl_given(call, "wal-dir") || utl_given(call, "initial-advertise-peer-urls"))) {
        return cli_fail(
            em, CLI_BAD_ARGS,
            "--all cannot be used with --data-dir, --name, --wal-dir or "
            "--initial-advertise-peer-urls; `snapshot install` takes each member's directories");
    }
    if (!to_bbolt(v) && !bytes_eq(v->storage, bytes_str("lmdb")))
        return cli_fail(em, CLI_BAD_ARGS, "--to-storage must be bbolt or lmdb, not \"%s\"",
                        cli_text(v->storage));
    return check_replay_flags(v, call, em);
}

/* A path made of two words; NULL without memory. */
static const char *path_of(struct utl *u, struct bytes a, const char *between, struct bytes b)
{
    struct buf path;
    buf_init(&path, &os_heap, SIZE_MAX / 2);
    int rc = buf_put_bytes(&path, a);
    if (rc == 0) rc = buf_put_str(&path, between);
    if (rc == 0) rc = buf_put_bytes(&path, b);
    struct bytes kept = rc == 0 ? arena_copy(&u->arena, buf_bytes(&path)) : BYTES_EMPTY;
    buf_deinit(&path);
    return (const char *)kept.data;
}

/* Upstream's order: own URLs, the cluster, the name in it, and whether both say the same. */
static int find_own(struct utl *u, const struct utl_restore_values *v,
                    const struct config_cluster *c, const struct member **out, struct errmsg *em)
{
    const struct member *own = config_cluster_named(c, v->name);
    if (own == NULL) {
        errmsg_set(em, "couldn't find local name \"%s\" in the initial cluster configuration",
                   cli_text(v->name));
        return E_CONFIG;
    }
    int rc = config_cluster_await_urls(own, v->peer_urls.items, v->peer_urls.count, utl_log(u), em);
    if (rc < 0) return rc == E_AGAIN ? E_CONFIG : rc;
    *out = own;
    return 0;
}

/* --- deciding --------------------------------------------------------------------------------- */

/* One run. `v` is a copy of the flags, in which the chosen token and members replace the defaults.
 */
struct job {
    struct utl *u;
    struct utl_restore_values v;
    int64_t bump;       /* the number in --bump-revision */
    bool takes_members; /* from the snapshot */
    struct restore_source source;
    struct offline_restore_source input;
    struct offline_restore_replay replay;
    struct config_cluster cluster;
    struct offline_restore_plan plan;
    struct offline_restore_target targets[MEMBERS_MAX];
    size_t count;
    int64_t saved_revision; /* of the backup, after any replay */
    int64_t revision;       /* of the result */
};

static bool given(const struct job *j, const char *flag)
{
    return utl_given(j->source.call, flag);
}

/* A single target is known, and can be marked, before its member is. */
static int target_one(struct job *j)
{
    const struct utl_restore_values *v = &j->v;
    j->count = 1;
    j->targets[0].wal_dir = cli_text(v->wal_dir);
    j->targets[0].data_dir = v->data_dir.len > 0 ? cli_text(v->data_dir)
                                                 : path_of(j->u, v->name, ".etcd", BYTES_EMPTY);
    return j->targets[0].data_dir == NULL ? E_NOMEM : 0;
}

static int target_all(struct job *j)
{
    const struct config_cluster *c = &j->cluster;
    if (c->count > MEMBERS_MAX) return E_TOOBIG;
    for (j->count = 0; j->count < c->count; j->count++) {
        const char *dir = path_of(j->u, j->v.output_dir, "/", c->members[j->count].name);
        if (dir == NULL) return E_NOMEM;
        j->targets[j->count].data_dir = dir;
    }
    return 0;
}

/* With --bump-revision auto, any members that the run does not write copy their data from it. */
static bool makes_whole_cluster(const struct job *j)
{
    return j->v.all || is_auto(&j->v) || j->cluster.count == 1;
}

/* Returns whether the run chooses the revision and the token. Separate runs for each member could
 * agree on neither, with each other or with upstream's tool. --mark-compacted=false asks for the
 * history, as --bump-revision 0 does. */
static bool begins_new_history(const struct job *j)
{
    return is_auto(&j->v) ||
           (makes_whole_cluster(j) && !given(j, "bump-revision") && !given(j, "mark-compacted"));
}

/* The IDs depend on the token, and the choice of the token on the number of members. */
static int parse_cluster(struct job *j, struct errmsg *em)
{
    const char *text = cli_text(j->v.initial_cluster);
    const int rc = config_cluster_parse(text, cli_text(j->v.token), &j->u->arena, &j->cluster, em);
    if (rc < 0 || given(j, "initial-cluster-token") || !begins_new_history(j)) return rc;
    j->v.token = restore_auto_token(j->u);
    if (j->v.token.data == NULL) return E_NOMEM;
    return config_cluster_parse(text, cli_text(j->v.token), &j->u->arena, &j->cluster, em);
}

/* Sets the cluster, and the members that this run writes, from --initial-cluster. */
static int choose_members(struct job *j, struct errmsg *em)
{
    struct utl_restore_values *v = &j->v;
    const struct config_cluster *c = &j->cluster;
    int rc = parse_cluster(j, em);
    if (rc == 0) rc = config_cluster_check_new(c, em);
    if (rc < 0) return rc;
    j->plan = (struct offline_restore_plan){.cluster = c, .members = c->members};
    if (v->all) return target_all(j);
    if (is_auto(v) && c->count > 1 && !v->only) {
        errmsg_set(em,
                   "--bump-revision auto would give each of the %zu members another revision; "
                   "restore them in one run with --all, or give a number",
                   c->count);
        return E_CONFIG;
    }
    if (is_auto(v) && !given(j, "name")) v->name = c->members[0].name;
    if (!is_auto(v) || given(j, "initial-advertise-peer-urls") ||
        !bytes_eq(v->name, c->members[0].name))
        return find_own(j->u, v, c, &j->plan.members, em);
    return 0;
}

static int choose_revision(struct job *j, const struct offline_restore_content *content,
                           struct errmsg *em)
{
    int rc = 0;
    j->revision = j->saved_revision = content->revision;
    j->plan.bump_revision = (uint64_t)j->bump;
    if (begins_new_history(j)) {
        rc = restore_auto_revision(&j->source, content->revision, &j->revision, em);
        if (rc < 0 && !is_auto(&j->v))
            rc = restore_next_revision(&j->source, content->revision, &j->revision, em);
        if (rc == 0) j->plan.bump_revision = (uint64_t)(j->revision - content->last_row);
    } else if (j->bump > 0 && j->bump <= INT64_MAX - content->last_row) {
        const int64_t bumped = content->last_row + j->bump;
        if (bumped > j->revision) j->revision = bumped;
        restore_warn_of_low_revision(&j->source, j->revision);
    }
    return rc;
}

/* Decides all that the flags alone determine. */
static int choose_by_flags(struct job *j, struct errmsg *em)
{
    struct utl_restore_values *v = &j->v;
    j->takes_members = (v->all || is_auto(v)) && !given(j, "initial-cluster");
    int rc = v->all ? 0 : target_one(j);
    if (rc == 0) rc = url_list_clean(&j->u->arena, v->peer_urls.items, v->peer_urls.count, em);
    return rc < 0 || j->takes_members ? rc : choose_members(j, em);
}

/* The other runs have a copy of the file, or another member's store, and so lack those writes. */
static int check_later_writes(const struct job *j, const struct offline_restore_content *content,
                              struct errmsg *em)
{
    if (!content->has_later_writes) return 0;
    if (makes_whole_cluster(j)) {
        LOG(utl_log(j->u), LOG_INFO, "applied the later writes of the WAL beside the store",
            LOGF_STR("path", j->input.snapshot), LOGF_INT("revision", content->revision));
        return 0;
    }
    errmsg_set(em,
               "%s lacks the last writes of its member's WAL; restore all members in one run with "
               "--all, or restore each from a file of `etcd-utl snapshot save FILE --data-dir "
               "DIR`; to drop those writes, restore each from a copy of the store",
               j->input.snapshot);
    return E_INVAL;
}

static int choose_by_content(struct job *j, const struct offline_restore_content *content,
                             struct errmsg *em)
{
    int rc = check_later_writes(j, content, em);
    if (rc == 0 && j->takes_members) {
        rc = restore_auto_members(j->u, content->members, &j->v.initial_cluster, em);
        if (rc == 0) rc = choose_members(j, em);
    }
    return rc < 0 ? rc : choose_revision(j, content, em);
}

static int choose_source(struct job *j, struct errmsg *em)
{
    const struct utl_restore_values *v = &j->v;
    j->input = (struct offline_restore_source){.snapshot = cli_text(j->source.call->args.items[0]),
                                               .skip_hash_check = v->skip_hash_check,
                                               .wants_members = j->takes_members};
    if (v->replay.len > 0) {
        j->replay =
            (struct offline_restore_replay){.wal_dir = restore_source_segments(j->u, v->replay),
                                            .to_revision = v->to_revision,
                                            .to_index = (uint64_t)v->to_index};
        j->input.replay = &j->replay;
    }
    const char *target = j->count > 0 ? j->targets[0].data_dir : cli_text(v->output_dir);
    return restore_source_find(&j->source, target, &j->input, em);
}

/* --- reporting -------------------------------------------------------------------------------- */

/* One line a member, as upstream's tool has them. */
static void log_added(const struct log *log, const struct config_cluster *c, const struct member *m)
{
    struct buf urls;
    buf_init(&urls, &os_heap, SIZE_MAX / 2);
    struct json_writer w = json_writer_of(&urls, JSON_ESCAPE_PLAIN);
    json_begin_array(&w, NULL);
    for (size_t i = 0; i < m->peer_url_count; i++)
        json_put_text(&w, NULL, m->peer_urls[i]);
    json_end_array(&w);
    int rc = w.rc < 0 ? w.rc : buf_put_u8(&urls, 0);
    LOG(log, LOG_INFO, "added member", LOGF_HEX("cluster-id", c->id),
        LOGF_STR("local-member-id", "0"), LOGF_HEX("added-peer-id", m->id),
        LOGF_JSON("added-peer-peer-urls", rc == 0 ? (const char *)buf_bytes(&urls).data : "null"),
        LOGF_BOOL("added-peer-is-learner", m->is_learner));
    buf_deinit(&urls);
}

static void log_replayed(struct utl *u, const struct offline_restore_replay *r)
{
    utl_progress_end(u);
    LOG(utl_log(u), LOG_INFO, "replayed WAL", LOGF_STR("path", r->wal_dir),
        LOGF_INT("snapshot-revision", r->from_revision), LOGF_UINT("snapshot-index", r->from_index),
        LOGF_INT("revision", r->revision), LOGF_UINT("index", r->index));
}

static void log_restored(const struct job *j)
{
    const struct log *log = utl_log(j->u);
    if (log == NULL || j->v.dry_run) return;
    utl_progress_end(j->u);
    if (!to_bbolt(&j->v))
        LOG(log, LOG_INFO, "wrote an LMDB store; upstream's server needs --to-storage bbolt");
    for (size_t i = 0; i < j->cluster.count; i++)
        log_added(log, &j->cluster, &j->cluster.members[i]);
    for (const struct offline_restore_target *t = j->targets; t < j->targets + j->count; t++) {
        struct datadir dir;
        if (datadir_init(&dir, t->data_dir, t->wal_dir) < 0) continue;
        LOG(log, LOG_INFO, "restored snapshot", LOGF_STR("path", j->input.snapshot),
            LOGF_STR("wal-dir", dir.wal), LOGF_STR("data-dir", t->data_dir),
            LOGF_STR("snap-dir", dir.snap));
    }
}

/* What starts each of them. */
static void say_members(const struct job *j)
{
    struct cli_out *out = &j->u->out;
    for (size_t i = 0; i < j->count; i++) {
        const struct member *m = &j->plan.members[i];
        cli_put(out, "--name=");
        cli_put_visible(out, m->name);
        cli_printf_visible(out,
                           " --data-dir=%s --initial-advertise-peer-urls=", j->targets[i].data_dir);
        for (size_t k = 0; k < m->peer_url_count; k++) {
            cli_put(out, k == 0 ? "" : ",");
            cli_put_visible(out, m->peer_urls[k]);
        }
        cli_printf_visible(out, " --initial-cluster=%s --initial-cluster-token=%s\n",
                           cli_text(j->v.initial_cluster), cli_text(j->v.token));
    }
}

/* Shows what the operator has to check before any member is stopped. */
static void summarize(const struct job *j)
{
    struct cli_out *out = &j->u->err;
    (void)cli_out_flush(&j->u->out);
    restore_source_describe(&j->source);
    const bool replays = j->input.replay != NULL;
    cli_printf(out, "Revision: %" PRId64, replays ? j->replay.from_revision : j->saved_revision);
    if (replays) cli_printf(out, ", replayed to %" PRId64, j->saved_revision);
    if (j->revision != j->saved_revision) cli_printf(out, ", raised to %" PRId64, j->revision);
    cli_put(out, "\n");
    cli_printf_visible(out, "Voters:   %zu, %s\n", j->cluster.count,
                       cli_text(j->v.initial_cluster));
}

/* A number that `snapshot install` suggests stands in for the default, and is ahead of the clock.
 * Other numeric restores leave only the members in the output directory. */
static bool needs_receipt(const struct job *j)
{
    const bool is_ahead = j->bump / BACKUP_REVISIONS_PER_MS >= backup_time_now_ms();
    return j->v.all && !j->v.dry_run && (begins_new_history(j) || is_ahead);
}

static int conclude(const struct job *j, struct errmsg *em)
{
    struct utl *u = j->u;
    const struct utl_restore_values *v = &j->v;
    if (j->input.replay != NULL) log_replayed(u, &j->replay);
    if (needs_receipt(j)) {
        int rc = restore_auto_receipt(u, cli_text(v->output_dir), &j->cluster, j->revision, em);
        if (rc < 0) return rc;
    }
    if (j->source.by_time) restore_time_report(&j->source, j->replay.index);
    if (begins_new_history(j) && !v->dry_run) {
        LOG(utl_log(u), LOG_INFO,
            "raised the revision and marked it compacted; --bump-revision 0 keeps the history",
            LOGF_INT("snapshot-revision", j->saved_revision), LOGF_INT("revision", j->revision));
    }
    log_restored(j);
    if (!v->all && !is_auto(v)) return 0;
    say_members(j);
    if (!u->globals.quiet) summarize(j);
    return 0;
}

/* --- in order --------------------------------------------------------------------------------- */

/* The targets are marked as soon as they are known, since reading the source is slow. */
static int run_steps(struct job *j, struct offline_restore *r, struct errmsg *em)
{
    struct offline_restore_content content;
    const bool knows_targets = j->count > 0;
    int rc = knows_targets ? offline_restore_mark(r, j->targets, j->count, em) : 0;
    if (rc == 0) rc = choose_source(j, em);
    if (rc == 0) rc = offline_restore_read(r, &j->input, &content, em);
    if (rc == 0) rc = choose_by_content(j, &content, em);
    if (rc == 0 && !knows_targets) rc = offline_restore_mark(r, j->targets, j->count, em);
    return rc < 0 ? rc : offline_restore_write(r, &j->plan, em);
}

static int restore(struct job *j, struct errmsg *em)
{
    const struct offline_restore_mode mode = {.to_bbolt = to_bbolt(&j->v), .dry_run = j->v.dry_run};
    struct offline_restore *r = NULL;
    int rc = choose_by_flags(j, em);
    if (rc == 0) rc = offline_restore_new(&j->u->tool.opts, mode, &r);
    if (rc < 0) return rc;
    rc = offline_restore_end(r, run_steps(j, r, em), em);
    if (rc < 0) restore_source_advise(&j->source, &j->input, rc, em);
    return rc < 0 ? rc : conclude(j, em);
}

int utl_restore(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    const struct utl_restore_values *v = call->values;
    struct job j = {
        .u = u, .v = *v, .source = {.u = u, .call = call, .by_time = utl_given(call, "to-time")}};
    int status = parse_bump(v, call, &j.bump, em);
    if (status == CLI_OK) status = check_flags(v, call, j.bump, em);
    if (status == CLI_OK) status = check_only(v, call, em);
    if (status == CLI_OK && j.source.by_time)
        status = restore_time_parse(v->to_time, &j.source.time_ms, em);
    if (status != CLI_OK) return status;
    utl_begin_job(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = bytes_str("")});
    return utl_job_end(u, restore(&j, em), em);
}
