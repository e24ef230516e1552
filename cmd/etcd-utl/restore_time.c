/* --to-time: the index that it stands for, and what may be claimed about the result. */
#include <inttypes.h>
#include <time.h>

#include "backup/clock.h"
#include "offline/replay/evidence.h"
#include "restore_source.h"

/* A running archiver needs a moment to record that its member was current at the present time. */
enum { RECENT_MS = 2000, POLL_MS = 100 };

int restore_time_parse(struct bytes text, int64_t *out_ms, struct errmsg *em)
{
    if (backup_time_parse(text, out_ms) < 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "--to-time must have a date, a time and a zone, as 2026-03-01T12:30:00Z or "
                        "2026-03-01T13:30:00+01:00");
    if (*out_ms <= backup_time_now_ms()) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "--to-time %s is in the future; check its zone",
                    backup_time_text(*out_ms).text);
}

static struct errmsg point(uint64_t index, int64_t current_ms, const char *unknown)
{
    struct errmsg text;
    errmsg_set(&text, "%s", unknown);
    if (index != 0) errmsg_set(&text, "index %" PRIu64, index);
    if (index != 0 && current_ms != 0)
        errmsg_set(&text, "index %" PRIu64 " (complete up to %s)", index,
                   backup_time_text(current_ms).text);
    return text;
}

static void explain(const struct restore_source *s, struct errmsg *em)
{
    const struct backup_cut *cut = &s->cut;
    errmsg_set(em, "%s cannot be placed in %s, because %s: it lies between %s and %s",
               backup_time_text(s->time_ms).text, s->archive.path,
               cut->verdict == BACKUP_CUT_CLOCK
                   ? "the archiver's clock ran backwards across it"
                   : "the member was not known to be current then, or the archiver did not run",
               point(cut->index, cut->complete_ms, "a point before the archive").text,
               point(cut->upper_index, cut->upper_ms, "a point that the archive may lack").text);
}

static bool may_close_soon(const struct restore_source *s)
{
    return s->cut.verdict == BACKUP_CUT_GAP && s->cut.upper_index == 0 &&
           backup_time_now_ms() - s->time_ms < RECENT_MS;
}

int restore_time_cut(struct restore_source *s, struct errmsg *em)
{
    const struct wal_opts wal = {.disk = s->archive.disk, .alloc = s->archive.alloc};
    struct backup_cut *cut = &s->cut;
    int rc = backup_cut_find(&s->archive, s->time_ms, cut, em);
    for (int i = 0; i < RECENT_MS / POLL_MS && rc == 0 && may_close_soon(s); i++) {
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
        rc = backup_cut_find(&s->archive, s->time_ms, cut, em);
    }
    if (rc < 0 || !backup_cut_is_open(cut)) return rc;
    if (cut->at_end && cut->index != 0 && offline_wal_has_gap(&wal, s->archive.path, cut->index)) {
        /* Times beyond the segments are not read, so a lost end looks like an archiver that has
         * stopped. The replay fails at the gap, and knows what can be restored. */
        cut->verdict = BACKUP_CUT_UNRECORDED;
    } else if (cut->index != 0 && cut->upper_index != 0 &&
               offline_wal_is_quiet(&wal, s->archive.path, cut->index, cut->upper_index)) {
        cut->verdict = BACKUP_CUT_CURRENT;
        cut->complete_ms = s->time_ms;
    } else {
        explain(s, em);
    }
    return 0;
}

static const char *doubt_of(enum backup_verdict verdict)
{
    switch (verdict) {
    case BACKUP_CUT_SILENT: return "upstream's members and earlier releases do not report it";
    case BACKUP_CUT_UNFOLLOWED: return "the archiver ran without --follow";
    case BACKUP_CUT_UNRECORDED: return "the archiver of an earlier release did not record it";
    case BACKUP_CUT_CURRENT:
    case BACKUP_CUT_GAP:
    case BACKUP_CUT_CLOCK: break;
    }
    return NULL;
}

void restore_time_report(const struct restore_source *s, uint64_t index)
{
    const struct backup_cut *cut = &s->cut;
    const struct rfc3339_text complete = backup_time_text(cut->complete_ms);
    const char *doubt = doubt_of(cut->verdict);
    struct cli_out *out = &s->u->err;
    cli_printf(out, "note: by the archiver's clock, index %" PRIu64 " has no write after %s, and ",
               index, backup_time_text(s->time_ms).text);
    if (cut->complete_ms == 0) {
        cli_put(out, "may lack earlier ones, since the archiver was not running then\n");
    } else if (cut->complete_ms == s->time_ms) {
        cli_put(out, doubt == NULL ? "has every write before it\n"
                                   : "has those that the member had recorded as committed\n");
    } else if (cut->at_end) {
        cli_printf(out, "is the end of the archive, which has seen nothing since about %s\n",
                   complete.text);
    } else {
        cli_printf(out, "may lack those of the %.3f s before it, from %s on\n",
                   (double)(s->time_ms - cut->complete_ms) / 1e3, complete.text);
    }
    if (doubt == NULL) return;
    cli_printf(out, "warning: writes are missing if the member was not current then; %s\n", doubt);
}

void restore_time_report_end(const struct restore_source *s)
{
    struct backup_cut end;
    struct errmsg ignored = {""};
    if (backup_cut_find(&s->archive, INT64_MAX, &end, &ignored) < 0 || end.complete_ms == 0) return;
    cli_printf_visible(&s->u->err, "note: %s may lack the writes since %s\n", s->archive.path,
                       backup_time_text(end.complete_ms).text);
}
