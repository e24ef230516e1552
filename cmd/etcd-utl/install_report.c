/* Prints the result of `snapshot install`; see install_report.h.
 *
 * Each installation sets the member's old files aside as a numbered generation. The report lists
 * the generations, each with its undo command; only the user knows which of them clients have used.
 * The command has the data's name (offline/install/data_name.h) if that selects this generation,
 * and otherwise its number.
 *
 * Warnings follow if the revision falls, or if the server's settings have other peer URLs or
 * --force-new-cluster. */
#include "install_report.h"

#include <inttypes.h>

#include "backup/clock.h"
#include "backup/revision.h"
#include "base/assert.h"
#include "config/cluster.h"
#include "offline/install/data_name.h"
#include "restore_auto.h"

/* --- standard output -------------------------------------------------------------------------- */

static void print_generation(const struct install_report *r, const struct offline_generation *g)
{
    const struct offline_swap *s = &r->done->swap;
    struct cli_out *out = &r->u->out;
    cli_printf(out, "Set aside as %u: ", g->number);
    if (g->cluster_id != 0) cli_printf(out, "cluster %" PRIx64 ", ", g->cluster_id);
    if (g->revision != 0) cli_printf(out, "revision %" PRId64 ", ", g->revision);
    cli_printf(out, "last written at %s", backup_time_text(g->written_ms).text);
    if (!g->had_leader) cli_put(out, ", never served");
    cli_put(out, "\n");
    for (enum offline_place p = OFFLINE_MEMBER; p <= s->wal; p++) {
        const struct wal_path dir = offline_swap_path(s, p, g->number);
        if ((p == OFFLINE_MEMBER || s->apart[p]) && offline_swap_exists(s, dir.text))
            cli_printf_visible(out, "  in %s\n", dir.text);
    }
}

static void print_undo(const struct install_report *r, const struct offline_generation *g)
{
    struct cli_out *out = &r->u->out;
    unsigned named = 0;
    const bool by_name = offline_generation_named(r->done, g->name.text, &named) == 0 &&
                         named == g->number;
    cli_printf(out, "  To bring it back, stop the member and run%s:\n",
               by_name ? "" : ", on this machine only");
    cli_printf(out, "    %s snapshot install --undo ", r->program);
    if (by_name) {
        cli_put(out, g->name.text);
    } else {
        cli_printf(out, "%u", g->number);
    }
    cli_put(out, " --data-dir ");
    utl_put_word(out, r->job->data_dir);
    if (r->job->wal_dir[0] != '\0') {
        cli_put(out, " --wal-dir ");
        utl_put_word(out, r->job->wal_dir);
    }
    cli_put(out, "\n");
}

/* --- warnings --------------------------------------------------------------------------------- */

static void put_initial_cluster(const struct install_report *r)
{
    struct bytes text = BYTES_EMPTY;
    struct errmsg ignored = {""};
    const int rc = restore_auto_members(r->u, r->done->members, &text, &ignored);
    utl_put_word(&r->u->err, rc == 0 ? cli_text(text) : "NAME=URL,...");
}

/* A client that only reads has seen the revision too. Returns 0 if there is none. */
static int64_t last_visible_revision(const struct offline_installed *done)
{
    for (size_t i = 0; i < done->generation_count; i++) {
        if (done->generations[i].had_leader) return done->generations[i].revision;
    }
    return 0;
}

/* "auto" follows the clock, and so stays below a revision that is ahead of it. */
static void warn_of_falling_revision(const struct install_report *r)
{
    const int64_t before = last_visible_revision(r->done);
    struct cli_out *out = &r->u->err;
    if (r->done->revision >= before) return;
    cli_printf(out,
               "warning: the revision falls from %" PRId64 " to %" PRId64 ", so watchers may miss "
               "events; ",
               before, r->done->revision);
    if (r->job->undoes) {
        cli_put(out, "restart all clients once the members serve\n");
        return;
    }
    cli_put(out, "to avoid that, restore all members again ");
    if (before / BACKUP_REVISIONS_PER_MS < backup_time_now_ms()) {
        cli_put(out, "with --all, and without --bump-revision\n");
        return;
    }
    cli_printf(out,
               "with these flags:\n  --bump-revision %" PRIu64
               " --mark-compacted --initial-cluster-token after-%" PRIx64 " --initial-cluster ",
               (uint64_t)before + BACKUP_REVISION_MARGIN, r->done->cluster_id);
    put_initial_cluster(r);
    cli_put(out, "\n");
}

static bool has_peer_urls(const struct install_report *r, const struct member *m,
                          const struct config_list *given)
{
    struct bytes *urls = arena_new(&r->u->arena, given->count * sizeof *urls);
    struct errmsg ignored = {""};
    if (urls == NULL) return false;
    for (size_t i = 0; i < given->count; i++)
        urls[i] = bytes_str(given->items[i]);
    return config_cluster_check_urls(m, urls, given->count, &ignored) == 0;
}

/* A member with data ignores --initial-advertise-peer-urls, and its peers dial the stored URLs. */
static void warn_of_other_urls(const struct install_report *r, const struct member *m)
{
    const struct config *c = r->settings;
    struct cli_out *out = &r->u->err;
    if (c == NULL || c->origin[CONFIG_initial_advertise_peer_urls] == CONFIG_FROM_DEFAULT) return;
    const struct config_list *given = &c->initial_advertise_peer_urls;
    if (has_peer_urls(r, m, given)) return;
    cli_put(out, "warning: the settings have other peer URLs than the restored member, whose peers "
                 "will dial");
    for (size_t i = 0; i < m->peer_url_count; i++) {
        cli_put(out, " ");
        cli_put_visible(out, m->peer_urls[i]);
    }
    cli_put(out, "; restore all members again with the new URLs in --initial-cluster, or run this "
                 "once the cluster serves:\n");
    cli_printf(out, "  etcd-ctl member update %" PRIx64 " --peer-urls ", m->id);
    for (size_t i = 0; i < given->count; i++) {
        cli_put(out, i == 0 ? "" : ",");
        utl_put_word(out, given->items[i]);
    }
    cli_put(out, "\n");
}

/* The setting may be left from an attempt to continue from a survivor. */
static void warn_of_forced_start(const struct install_report *r)
{
    if (r->settings == NULL || !r->settings->force_new_cluster) return;
    if (membership_count(r->done->members) == 1) return;
    cli_put(&r->u->err,
            "warning: the settings have --force-new-cluster, so this member would "
            "remove the others and serve alone; delete that setting before you start it\n");
}

void install_report_print(const struct install_report *r)
{
    const struct offline_installed *done = r->done;
    const struct member *m = NULL;
    struct cli_out *out = &r->u->out;
    if (r->job->source != NULL) {
        m = membership_find(done->members, done->member_id);
        ASSERT(m != NULL);
        cli_printf_visible(out, "Installed member %.*s of cluster %" PRIx64 " in %s\n",
                           (int)m->name.len, m->name.data, done->cluster_id, r->job->data_dir);
    } else if (r->job->undoes) {
        cli_printf_visible(out, "Brought back the earlier data in %s\n", r->job->data_dir);
    } else {
        cli_printf_visible(out, "The member in %s is now empty\n", r->job->data_dir);
    }
    for (size_t i = done->generation_count; i-- > 0;) {
        print_generation(r, &done->generations[i]);
        print_undo(r, &done->generations[i]);
    }
    (void)cli_out_flush(out);
    if (r->job->undoes && done->revision != 0) warn_of_falling_revision(r);
    if (m == NULL) return;
    warn_of_falling_revision(r);
    warn_of_other_urls(r, m);
    warn_of_forced_start(r);
}
