/* When a member counts as current; see witness.h. */
#include "backup/witness.h"

enum {
    ROUNDING_MS = 2,
    /* A member is current between two beats that are no further apart than either of these. */
    PAUSE_MS = 1000,
    PAUSE_INTERVALS = 5
};

static bool clock_was_set(const struct backup_witness *w, const struct backup_pass *p)
{
    const int64_t mono_ms = p->wall_ms - w->offset_ms;
    return mono_ms < p->mono_before_ms - ROUNDING_MS || mono_ms > p->mono_ms + ROUNDING_MS;
}

/* Records the time on both sides of a step, so that a reader sees it in an idle archive too. */
static size_t begin(struct backup_witness *w, const struct backup_pass *p, struct backup_check *out)
{
    size_t count = 0;
    if (w->last.kind != 0) {
        const int64_t old_ms = p->mono_ms + w->offset_ms;
        const int64_t ms = p->wall_ms < old_ms ? old_ms : w->pass_ms;
        out[count++] = (struct backup_check){BACKUP_CHECK_CLOCK, ms, ms, p->last};
    }
    w->offset_ms = p->wall_ms - p->mono_ms;
    w->pending.mono_ms = 0;
    w->last = (struct backup_check){BACKUP_CHECK_CLOCK, p->wall_ms, p->wall_ms, p->last};
    out[count++] = w->last;
    return count;
}

static size_t record(struct backup_witness *w, struct backup_check next, int64_t pause_ms_max,
                     struct backup_check *out)
{
    const bool continues = !w->interrupted && w->last.kind == next.kind &&
                           next.at_ms - w->last.at_ms <= pause_ms_max;
    next.from_ms = continues ? w->last.at_ms : next.at_ms;
    w->interrupted = false;
    *out = w->last = next;
    return 1;
}

static size_t take_beat(struct backup_witness *w, const struct backup_pass *p,
                        struct backup_check *out)
{
    const bool is_new = p->beat.mono_ms != 0 && p->beat.mono_ms <= p->mono_ms &&
                        p->beat.mono_ms + w->offset_ms > w->last.at_ms;
    if (is_new && (w->pending.mono_ms == 0 || p->beat.index <= p->commit)) w->pending = p->beat;
    if (w->pending.mono_ms == 0 || w->pending.index > p->commit) return 0;
    const struct backup_check next = {.kind = BACKUP_CHECK_CURRENT,
                                      .at_ms = w->pending.mono_ms + w->offset_ms,
                                      .index = w->pending.index};
    const int64_t pause_ms = PAUSE_INTERVALS * p->interval_ms;
    w->pending.mono_ms = 0;
    return record(w, next, pause_ms > PAUSE_MS ? pause_ms : PAUSE_MS, out);
}

size_t backup_witness_pass(struct backup_witness *w, const struct backup_pass *pass,
                           struct backup_check out[BACKUP_WITNESS_CHECKS_MAX])
{
    const struct backup_check silent = {BACKUP_CHECK_SILENT, 0, pass->wall_ms, pass->last};
    size_t count = 0;
    w->reports |= pass->interval_ms > 0;
    if (w->last.kind == 0 || clock_was_set(w, pass)) {
        count = begin(w, pass, out);
    } else if (pass->interval_ms > 0) {
        count = take_beat(w, pass, out);
    } else if (pass->locked && !w->reports) {
        count = record(w, silent, BACKUP_CHECK_PAUSE_MS_MAX, out);
    } else {
        w->interrupted = true;
        w->pending.mono_ms = 0;
    }
    w->pass_ms = pass->wall_ms;
    return count;
}
