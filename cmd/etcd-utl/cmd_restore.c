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
     "token that makes the new cluster's IDs unique", NULL},
    {"initial-advertise-peer-urls", CLI_LIST, 0, AT(peer_urls), "http://localhost:2380",
     "this member's peer URLs", NULL},
    {"name", CLI_STRING, 0, AT(name), "default", "this member's name", NULL},
    {"skip-hash-check", CLI_BOOL, 0, AT(skip_hash_check), NULL,
     "accept a file without a SHA-256, such as a copy of member/snap/db", NULL},
    {"initial-memory-map-size", CLI_INT, 0, AT(map_bytes), "10737418240",
     "accepted for compatibility and ignored", NULL},
    {"bump-revision", CLI_STRING, 0, AT(bump_revision), NULL,
     "raise the revision: auto, or a number to add to it; 0 keeps the revisions and their history",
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
        return cli_fail(em, CLI_BAD_ARGS, "--mark-compacted required if --revision-bump > 0");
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

static int targets_all(struct utl *u, const struct utl_restore_values *v,
                       const struct config_cluster *c, struct offline_restore_target *t,
                       size_t *count)
{
    if (c->count > MEMBERS_MAX) return E_TOOBIG;
    for (*count = 0; *count < c->count; ++*count) {
        const struct member *m = &c->members[*count];
        t[*count] = (struct offline_restore_target){
            .member = m, .data_dir = path_of(u, v->output_dir, "/", m->name)};
        if (t[*count].data_dir == NULL) return E_NOMEM;
    }
    return 0;
}

/* Upstream's order: own URLs, the cluster, the name in it, and whether both say the same. */
static int find_own(struct utl *u, const struct utl_restore_values *v,
                    const struct config_cluster *c, struct offline_restore_target *t,
                    struct errmsg *em)
{
    const struct member *own = config_cluster_named(c, v->name);
    if (own == NULL) {
        errmsg_set(em, "couldn't find local name \"%s\" in the initial cluster configuration",
                   cli_text(v->name));
        return E_CONFIG;
    }
    int rc = config_cluster_await_urls(own, v->peer_urls.items, v->peer_urls.count, utl_log(u), em);
    if (rc < 0) return rc == E_AGAIN ? E_CONFIG : rc;
    t->member = own;
    return 0;
}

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

/* Returns the member/wal of `given` if it has one, and otherwise `given`. */
static const char *segments_of(struct utl *u, struct bytes given)
{
    const struct disk *d = u->tool.opts.disk;
    struct datadir dir;
    struct disk_stat st;
    if (offline_dir_paths(d, cli_text(given), NULL, &dir, NULL) < 0 ||
        d->stat(d->arg, dir.wal, &st) < 0)
        return cli_text(given);
    const struct bytes inner = arena_copy(&u->arena, bytes_str(dir.wal));
    return cli_text(inner.data != NULL ? inner : given);
}

static void log_restored(struct utl *u, const struct offline_restore *r,
                         const struct offline_restore_target *t, size_t count)
{
    const struct log *log = utl_log(u);
    if (log == NULL || r->dry_run) return;
    utl_progress_end(u);
    if (!r->to_bbolt)
        LOG(log, LOG_INFO, "wrote an LMDB store; upstream's server needs --to-storage bbolt");
    for (size_t i = 0; i < r->cluster->count; i++)
        log_added(log, r->cluster, &r->cluster->members[i]);
    for (size_t i = 0; i < count; i++) {
        struct datadir dir;
        if (datadir_init(&dir, t[i].data_dir, t[i].wal_dir) < 0) continue;
        LOG(log, LOG_INFO, "restored snapshot", LOGF_STR("path", r->snapshot),
            LOGF_STR("wal-dir", dir.wal), LOGF_STR("data-dir", t[i].data_dir),
            LOGF_STR("snap-dir", dir.snap));
    }
}

/* What starts each of them. */
static void say_members(struct utl *u, const struct utl_restore_values *v,
                        const struct offline_restore_target *t, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct member *m = t[i].member;
        cli_put(&u->out, "--name=");
        cli_put_visible(&u->out, m->name);
        cli_printf_visible(&u->out, " --data-dir=%s --initial-advertise-peer-urls=", t[i].data_dir);
        for (size_t k = 0; k < m->peer_url_count; k++) {
            cli_put(&u->out, k == 0 ? "" : ",");
            cli_put_visible(&u->out, m->peer_urls[k]);
        }
        cli_printf_visible(&u->out, " --initial-cluster=%s --initial-cluster-token=%s\n",
                           cli_text(v->initial_cluster), cli_text(v->token));
    }
}

/* One run. `v` is a copy of the flags, in which --bump-revision auto replaces the defaults. */
struct job {
    struct utl_restore_values v;
    struct restore_source source;
    struct offline_restore restore;
    struct config_cluster cluster;
    struct offline_restore_target targets[MEMBERS_MAX];
    size_t count;
    int64_t saved_revision; /* of the backup, after any replay */
    int64_t revision;       /* of the result */
};

static int find_source(void *arg, struct errmsg *em)
{
    struct job *j = arg;
    const char *target = j->count > 0 ? j->targets[0].data_dir : cli_text(j->v.output_dir);
    return restore_source_find(&j->source, target, &j->restore, em);
}

/* Sets the cluster and the targets from --initial-cluster. */
static int plan(struct job *j, struct errmsg *em)
{
    struct utl *u = j->source.u;
    struct utl_restore_values *v = &j->v;
    const struct config_cluster *c = &j->cluster;
    int rc = config_cluster_parse(cli_text(v->initial_cluster), cli_text(v->token), &u->arena,
                                  &j->cluster, em);
    if (rc == 0) rc = config_cluster_check_new(c, em);
    if (rc < 0 || v->all) return rc < 0 ? rc : targets_all(u, v, c, j->targets, &j->count);
    if (is_auto(v) && c->count > 1 && !v->only) {
        errmsg_set(em,
                   "--bump-revision auto would give each of the %zu members another revision; "
                   "restore them in one run with --all, or give a number",
                   c->count);
        return E_CONFIG;
    }
    if (is_auto(v) && !utl_given(j->source.call, "name")) v->name = c->members[0].name;
    if (!is_auto(v) || utl_given(j->source.call, "initial-advertise-peer-urls") ||
        !bytes_eq(v->name, c->members[0].name))
        return find_own(u, v, c, &j->targets[0], em);
    j->targets[0].member = &c->members[0];
    return 0;
}

/* Separate runs for each member could not agree on a revision, neither with each other nor with
 * upstream's tool. --mark-compacted=false asks for the history, as --bump-revision 0 does. */
static bool raises_by_default(const struct job *j)
{
    return !utl_given(j->source.call, "bump-revision") &&
           !utl_given(j->source.call, "mark-compacted") && (j->v.all || j->cluster.count == 1);
}

static int complete(void *arg, const struct offline_restore_content *content, size_t *count,
                    struct errmsg *em)
{
    struct job *j = arg;
    struct offline_restore *r = &j->restore;
    int rc = 0;
    if (r->wants_members) {
        rc = restore_auto_members(j->source.u, content->members, &j->v.initial_cluster, em);
        if (rc == 0) rc = plan(j, em);
        if (rc < 0) return rc;
        *count = j->count;
    }
    j->revision = j->saved_revision = content->revision;
    if (is_auto(&j->v) || raises_by_default(j)) {
        rc = restore_auto_revision(&j->source, content->revision, &j->revision, em);
        if (rc < 0 && !is_auto(&j->v))
            rc = restore_next_revision(&j->source, content->revision, &j->revision, em);
        if (rc == 0) r->bump_revision = (uint64_t)(j->revision - content->last_row);
        r->mark_compacted = true;
    } else if (r->bump_revision > 0 &&
               r->bump_revision <= (uint64_t)(INT64_MAX - content->last_row)) {
        const int64_t bumped = content->last_row + (int64_t)r->bump_revision;
        if (bumped > j->revision) j->revision = bumped;
        restore_warn_of_low_revision(&j->source, j->revision);
    }
    return rc;
}

/* A single target is known, and can be marked, before its member is. */
static int prepare(struct job *j, struct errmsg *em)
{
    struct utl *u = j->source.u;
    struct utl_restore_values *v = &j->v;
    if (is_auto(v) && !utl_given(j->source.call, "initial-cluster-token"))
        v->token = restore_auto_token(u);
    if (!v->all) {
        j->count = 1;
        j->targets[0].wal_dir = cli_text(v->wal_dir);
        j->targets[0].data_dir = v->data_dir.len > 0 ? cli_text(v->data_dir)
                                                     : path_of(u, v->name, ".etcd", BYTES_EMPTY);
        if (j->targets[0].data_dir == NULL) return E_NOMEM;
    }
    if (is_auto(v) && v->token.data == NULL) return E_NOMEM;
    const int rc = url_list_clean(&u->arena, v->peer_urls.items, v->peer_urls.count, em);
    return rc < 0 || j->restore.wants_members ? rc : plan(j, em);
}

/* Shows what the operator has to check before any member is stopped. */
static void summarize(const struct job *j, const struct offline_restore_replay *replay)
{
    struct cli_out *out = &j->source.u->err;
    (void)cli_out_flush(&j->source.u->out);
    restore_source_describe(&j->source);
    const bool replays = replay->wal_dir != NULL;
    cli_printf(out, "Revision: %" PRId64, replays ? replay->from_revision : j->saved_revision);
    if (replays) cli_printf(out, ", replayed to %" PRId64, j->saved_revision);
    if (j->revision != j->saved_revision) cli_printf(out, ", raised to %" PRId64, j->revision);
    cli_put(out, "\n");
    cli_printf_visible(out, "Voters:   %zu, %s\n", j->cluster.count,
                       cli_text(j->v.initial_cluster));
}

/* A number that `snapshot install` suggests stands in for "auto", and is ahead of the clock. Other
 * numeric restores leave only the members in the output directory, where scripts list them. */
static bool needs_receipt(const struct job *j)
{
    const bool is_ahead = j->restore.bump_revision / BACKUP_REVISIONS_PER_MS >=
                          (uint64_t)backup_time_now_ms();
    return j->v.all && !j->v.dry_run && (is_auto(&j->v) || (is_ahead && !raises_by_default(j)));
}

static int conclude(struct job *j, const struct offline_restore_replay *replay, struct errmsg *em)
{
    struct utl *u = j->source.u;
    const struct utl_restore_values *v = &j->v;
    if (needs_receipt(j)) {
        int rc = restore_auto_receipt(u, cli_text(v->output_dir), &j->cluster, j->revision, em);
        if (rc < 0) return rc;
    }
    if (j->source.by_time) restore_time_report(&j->source, replay->index);
    if (raises_by_default(j) && !v->dry_run) {
        LOG(utl_log(u), LOG_INFO,
            "raised the revision and marked it compacted; --bump-revision 0 keeps the history",
            LOGF_INT("snapshot-revision", j->saved_revision), LOGF_INT("revision", j->revision));
    }
    log_restored(u, &j->restore, j->targets, j->count);
    if (!v->all && !is_auto(v)) return 0;
    say_members(u, v, j->targets, j->count);
    if (!u->globals.quiet) summarize(j, replay);
    return 0;
}

static int restore(struct job *j, int64_t bump, struct errmsg *em)
{
    struct restore_source *source = &j->source;
    struct utl *u = source->u;
    const struct utl_restore_values *v = &j->v;
    struct offline_restore *r = &j->restore;
    struct offline_restore_replay replay = {.to_revision = v->to_revision,
                                            .to_index = (uint64_t)v->to_index};
    if (v->replay.len > 0) replay.wal_dir = segments_of(u, v->replay);
    *r = (struct offline_restore){.opts = &u->tool.opts,
                                  .snapshot = cli_text(source->call->args.items[0]),
                                  .cluster = &j->cluster,
                                  .bump_revision = (uint64_t)bump,
                                  .mark_compacted = v->mark_compacted || is_auto(v),
                                  .skip_hash_check = v->skip_hash_check,
                                  .to_bbolt = to_bbolt(v),
                                  .dry_run = v->dry_run,
                                  .find_source = find_source,
                                  .complete = complete,
                                  .wants_members = is_auto(v) &&
                                                   !utl_given(source->call, "initial-cluster"),
                                  .arg = j};
    utl_warn_of_format(u, source->call);
    int rc = prepare(j, em);
    if (rc < 0) return rc;
    r->replay = v->replay.len > 0 ? &replay : NULL;
    rc = offline_restore(r, j->targets, j->count, em);
    if (rc < 0) restore_source_advise(source, r, rc, em);
    if (rc == 0 && r->replay != NULL) log_replayed(u, &replay);
    r->replay = NULL;
    return rc < 0 ? rc : conclude(j, &replay, em);
}

int utl_restore(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    const struct utl_restore_values *v = call->values;
    struct job j = {.v = *v,
                    .source = {.u = u, .call = call, .by_time = utl_given(call, "to-time")}};
    int64_t bump = 0;
    int status = parse_bump(v, call, &bump, em);
    if (status == CLI_OK) status = check_flags(v, call, bump, em);
    if (status == CLI_OK) status = check_only(v, call, em);
    if (status == CLI_OK && j.source.by_time)
        status = restore_time_parse(v->to_time, &j.source.time_ms, em);
    if (status != CLI_OK) return status;
    utl_begin_job(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = bytes_str("")});
    return utl_job_end(u, restore(&j, bump, em), em);
}
