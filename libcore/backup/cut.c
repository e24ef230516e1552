/* Finding a time in an archive; see cut.h. Records are taken in the order in which they were
 * written, so the first one after the time ends the cut even if the clock went back later. */
#include "backup/cut.h"

#include "backup/archive.h"
#include "backup/clock.h"
#include "backup/times.h"
#include "base/err.h"

struct search {
    int64_t time_ms;
    int64_t earliest_ms;               /* of the first sighting; 0: there is none */
    int64_t copied_ms;                 /* the cut has what the member's WAL had by then */
    bool passed;                       /* a record after the time was met ... */
    bool went_back;                    /* ... and then one before it */
    struct backup_check before, after; /* next to the time; their kind is 0 if there is none */
    struct backup_cut cut;
};

/* Raises `*known_ms` to `ms`, but not beyond the time. */
static void extend(const struct search *s, int64_t *known_ms, int64_t ms)
{
    if (ms > s->time_ms) ms = s->time_ms;
    if (ms > *known_ms && !s->went_back) *known_ms = ms;
}

static void go_back(struct search *s)
{
    s->went_back = true;
    s->cut.upper_index = 0;
}

static void on_sighting(void *arg, const struct backup_sighting *r)
{
    struct search *s = arg;
    struct backup_cut *cut = &s->cut;
    const bool early = r->seen_ms <= s->time_ms;
    if (s->earliest_ms == 0) s->earliest_ms = r->seen_ms;
    if (early && !s->passed) {
        cut->index = r->last;
        extend(s, &s->copied_ms, r->since_ms);
        return;
    }
    if (early) go_back(s);
    if (cut->at_end && r->first <= cut->index + 1) extend(s, &s->copied_ms, r->since_ms);
    s->passed = true;
    cut->at_end &= r->first > r->last && r->last == cut->index;
    if (r->first <= cut->index) cut->index = r->first - 1;
}

/* A check may be of a time before the last sighting, so only other checks show the clock's step. */
static void on_check(void *arg, const struct backup_check *r)
{
    struct search *s = arg;
    struct backup_cut *cut = &s->cut;
    const bool current = r->kind == BACKUP_CHECK_CURRENT;
    const bool early = r->at_ms <= s->time_ms;
    if (early && s->after.kind != 0) go_back(s);
    if (r->index <= cut->index) extend(s, current ? &cut->complete_ms : &s->copied_ms, r->at_ms);
    if (early) {
        s->before = *r;
        return;
    }
    s->passed = true;
    if (s->after.kind == 0) s->after = *r;
    if (!current || cut->upper_index != 0) return;
    cut->upper_index = r->index;
    cut->upper_ms = r->at_ms;
}

static enum backup_verdict judge(const struct search *s)
{
    const struct backup_cut *cut = &s->cut;
    const bool covered = s->after.from_ms <= s->time_ms;
    if (cut->upper_index != 0 && cut->upper_index <= cut->index) return BACKUP_CUT_CURRENT;
    if (s->went_back) return BACKUP_CUT_CLOCK;
    if (covered && s->after.kind == BACKUP_CHECK_CURRENT &&
        s->time_ms - cut->complete_ms <= BACKUP_CHECK_PAUSE_MS_MAX)
        return BACKUP_CUT_CURRENT;
    if (covered && s->after.kind == BACKUP_CHECK_SILENT) return BACKUP_CUT_SILENT;
    if (s->before.kind == BACKUP_CHECK_ONCE) return BACKUP_CUT_UNFOLLOWED;
    return s->before.kind == 0 ? BACKUP_CUT_UNRECORDED : BACKUP_CUT_GAP;
}

int backup_cut_find(const struct backup_dir *archive, int64_t time_ms, struct backup_cut *out,
                    struct errmsg *em)
{
    struct search s = {.time_ms = time_ms, .cut.at_end = true};
    int64_t end = 0;
    (void)backup_archive_end(archive, &end, NULL);
    const struct backup_times_reader reader = {on_sighting, on_check, &s, (uint64_t)end};
    int rc = backup_times_read(archive, &reader, em);
    if (rc < 0) return rc;
    if (s.cut.index > 0 || s.went_back) {
        s.cut.verdict = judge(&s);
        if (s.cut.verdict != BACKUP_CUT_CURRENT && !backup_cut_is_open(&s.cut))
            s.cut.complete_ms = s.copied_ms;
        *out = s.cut;
        return 0;
    }
    if (s.earliest_ms == 0) {
        errmsg_set(em, "%s has no times, which only `etcd-wal archive` records", archive->path);
    } else {
        errmsg_set(em, "the times of %s begin at %s", archive->path,
                   backup_time_text(s.earliest_ms).text);
    }
    errmsg_advise(em, E_NOTFOUND, "use --to-revision or --to-index");
    return E_NOTFOUND;
}
