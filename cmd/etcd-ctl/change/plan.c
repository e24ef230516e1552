/* The rules: which differences become changes, and which plans are refused; see plan.h. */
#include <inttypes.h>
#include <unistd.h>

#include "../input.h"
#include "../keys/call.h"
#include "../keys/pager.h"
#include "base/assert.h"
#include "base/text.h"
#include "os/heap.h"
#include "plan_int.h"
#include "signals.h"

/* Stands for 0 in a held key, so that offline_diff() does not overlook a different lease. */
enum { NO_REVISION = -1 };

/* `status` is the result of cli_fail(). */
static int refuse(struct plan *p, int status)
{
    return writer_fail(&p->out, status, E_INVAL);
}

/* --- single keys ------------------------------------------------------------------------------ */

/* Returns whether `key`, which has the prefix, is to it as /apple is to /app. */
static bool is_sibling(struct bytes prefix, struct bytes key)
{
    return key_ends_in_name(prefix) && key.len > prefix.len && key.data[prefix.len] != '/';
}

static bool is_filtered(const struct plan_rules *r, struct bytes key)
{
    const struct bytes name = names_after(r->prefix, key);
    return names_excluded(&r->filter, name) ||
           (r->filter.skips_invalid && names_check_path(name, NULL) < 0);
}

static bool is_of_own_lock(const struct pb_kv *kv)
{
    return kv != NULL && key_is_of_own_lock(kv->key, kv->lease);
}

static bool copies_leases(const struct plan_rules *r)
{
    return r->leases == PLAN_LEASES_COPIED || r->leases == PLAN_LEASES_IF_ALIVE;
}

static void doubt(struct plan_doubt *d, struct bytes key, const char *why)
{
    if (d->count++ > 0) return;
    errmsg_set(&d->first, "%s", why);
    key_blame(&d->first, key);
}

/* Returns whether `put` was exported under its present name, so that another client has caused its
 * conflict. After a compaction, that is known only of a key that was updated. */
static bool has_its_old_name(struct plan *p, const struct pb_kv *stored, const struct pb_kv *put)
{
    if (stored != NULL && stored->create_revision == put->create_revision &&
        stored->mod_revision > plan__exported_revision(p))
        return true;
    if (put->mod_revision == 0 || p->spares_all) return false;
    struct pb_kv then;
    if (key_read(p->out.ctl, put->key, plan__exported_revision(p), &then, p->out.em) < 0)
        ctl_forget_error(p->out.ctl, p->out.em);
    return then.mod_revision == put->mod_revision;
}

/* The value of a renamed key in conflict exists only under its old name, which is not known. The
 * key of that name has the line's revision, unless the line has none. */
static void note_conflict(struct plan *p, const struct pb_kv *stored, const struct pb_kv *put)
{
    const int64_t revision = put->mod_revision;
    writer_conflict(&p->out, put->key);
    plan__note_guarded(p, &(struct op){.key = put->key, .value = put->value, .revision = revision},
                       0);
    if (has_its_old_name(p, stored, put)) return;
    p->spares_all = true;
    if (revision > 0 && (p->spared_min == 0 || revision < p->spared_min)) p->spared_min = revision;
    if (revision > p->spared_max) p->spared_max = revision;
}

static int64_t choose_lease(struct plan *p, int64_t stored, const struct pb_kv *wanted)
{
    const int64_t lease = copies_leases(&p->rules) ? wanted->lease : 0;
    if (!p->rules.keep_leased || stored == 0) return lease;
    if (lease != 0 && lease != stored)
        doubt(&p->unmoved, wanted->key, "the input has another lease for it");
    return stored;
}

static int plan_put(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    const struct plan_rules *r = &p->rules;
    const struct pb_kv was = stored != NULL ? *stored : (struct pb_kv){.lease = 0};
    struct pb_kv put = *wanted;
    if (put.mod_revision == NO_REVISION) put.mod_revision = 0;
    put.lease = choose_lease(p, was.lease, wanted);
    if (stored != NULL && was.lease == put.lease && bytes_eq(was.value, put.value)) return 0;
    if (r->guard == PLAN_IF_UNCHANGED && put.mod_revision != was.mod_revision) {
        note_conflict(p, stored, &put);
        return 0;
    }
    const int lives = r->leases == PLAN_LEASES_IF_ALIVE ? plan__lease_lives(p, put.lease) : 1;
    p->skipped += lives == 0;
    if (lives <= 0) return lives;
    if (was.lease != 0 && put.lease == 0)
        doubt(&p->unleased, put.key, "it loses its lease, and so never expires");
    return plan__submit(p, stored, &put);
}

static int check_empty(struct plan *p)
{
    struct errmsg *em = p->out.em;
    if (p->source_count > 0) return 0;
    switch (p->rules.on_empty) {
    case PLAN_EMPTY_BAD_INPUT:
        return refuse(p, cli_fail(em, CLI_BAD_INPUT,
                                  "the input has no keys; to delete all keys of the prefix, add "
                                  "--allow-empty"));
    case PLAN_EMPTY_NOT_FOUND:
        return refuse(p, cli_fail(em, CLI_NOT_FOUND,
                                  "the prefix has no keys; to delete all their files, add "
                                  "--allow-empty"));
    case PLAN_EMPTY_WARNS:
        cli_warn(&p->out.ctl->err,
                 "the source has no keys, so all keys of the destination are deleted");
        break;
    case PLAN_EMPTY_ALLOWED: break;
    }
    return 0;
}

static int plan_deletion(struct plan *p, const struct pb_kv *stored)
{
    const struct plan_rules *r = &p->rules;
    if (!r->deletes || (stored->lease != 0 && r->keep_leased)) return 0;
    if (r->holds && !p->has_sibling && is_sibling(r->prefix, stored->key)) {
        errmsg_set(p->out.em, "it would be deleted too, because --prefix does not end with a "
                              "slash; add the slash, or delete the key first");
        key_blame(p->out.em, stored->key);
        return E_INVAL;
    }
    if (r->guard == PLAN_IF_UNCHANGED && stored->mod_revision > plan__exported_revision(p)) {
        if (stored->mod_revision > p->kept_revision) p->kept_revision = stored->mod_revision;
        writer_conflict(&p->out, stored->key);
        return 0;
    }
    if (stored->lease != 0)
        doubt(&p->leased, stored->key, "it has a lease, and may be a lock or a registration");
    const int rc = p->deletions == 0 ? check_empty(p) : 0;
    return rc < 0 ? rc : plan__submit(p, stored, NULL);
}

int plan_add(void *plan, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    struct plan *p = plan;
    ASSERT(stored != NULL || wanted != NULL);
    if (is_filtered(&p->rules, stored != NULL ? stored->key : wanted->key) ||
        is_of_own_lock(stored))
        return 0;
    if (p->rules.leases != PLAN_LEASES_IGNORED && is_of_own_lock(wanted)) return 0;
    return wanted != NULL ? plan_put(p, stored, wanted) : plan_deletion(p, stored);
}

/* Notes what the checks of a held source need. Returns whether the key is left alone. */
static bool note_held(struct plan *p, const struct pb_kv *kv)
{
    const struct plan_rules *r = &p->rules;
    p->has_sibling |= is_sibling(r->prefix, kv->key);
    cli_bar_count(&p->out.bar, p->source.count + p->puts, "keys read");
    return is_filtered(r, kv->key) || (r->compares && is_of_own_lock(kv));
}

int plan_take(struct plan *p, const struct pb_kv *kv, struct bytes old_key)
{
    const struct plan_rules *r = &p->rules;
    struct pb_kv wanted = *kv;
    if (kv->key.len == 0 && (r->holds || r->dry_run))
        return CLI_INVALID(p->out.em, "the key is empty");
    if (kv->mod_revision > p->source_revision) p->source_revision = kv->mod_revision;
    if (r->holds && note_held(p, kv)) return 0;
    if (r->lease != 0 || !copies_leases(r)) wanted.lease = r->lease;
    const int rc = wanted.lease != 0 && old_key.len > 0 ? plan__check_rename(p, old_key, kv->key)
                                                        : 0;
    if (rc < 0) return rc;
    if (r->names_deletions) return plan__submit(p, &wanted, NULL);
    if (!r->compares) return plan__submit(p, NULL, &wanted);
    if (wanted.mod_revision == 0) wanted.mod_revision = NO_REVISION;
    return key_sort_put(&p->source, &wanted, p->out.em);
}

/* --- comparing -------------------------------------------------------------------------------- */

static struct key_pager stored_keys(const struct plan *p)
{
    return (struct key_pager){.ctl = p->out.ctl,
                              .client = p->out.client,
                              .prefix = p->rules.prefix,
                              .no_timeout = p->out.no_timeout};
}

/* One side of a merge, with the progress of both. */
struct side {
    struct plan *p;
    struct offline_key_stream keys;
    uint64_t *done;
};

static int next_of_side(void *arg, struct pb_kv *out, struct errmsg *em)
{
    const struct side *s = arg;
    const uint64_t total = s->p->source_count + s->p->stored_count;
    if (*s->done < total) cli_bar_tell(&s->p->out.bar, (*s->done)++, total);
    return s->keys.next != NULL ? s->keys.next(s->keys.arg, out, em) : E_NOTFOUND;
}

int plan_compare(struct plan *p, struct offline_key_stream source, uint64_t count)
{
    struct key_pager stored = stored_keys(p);
    uint64_t done = 0;
    struct side a = {p, {p->rules.compares ? key_pager_next : NULL, &stored}, &done};
    struct side b = {p, source, &done};
    const struct offline_key_stream sides[2] = {{next_of_side, &a}, {next_of_side, &b}};
    p->source_count = count;
    int rc = p->rules.on_empty == PLAN_EMPTY_BAD_INPUT ? check_empty(p) : 0;
    if (rc == 0 && p->rules.compares) rc = key_pager_open(&stored, p->out.em);
    if (p->stored_revision == 0) p->stored_revision = stored.revision;
    p->stored_count = (uint64_t)stored.total;
    if (rc == 0)
        rc = offline_diff(sides, p->rules.leases == PLAN_LEASES_IGNORED, plan_add, p, p->out.em);
    key_pager_close(&stored);
    return rc;
}

/* --- the whole plan --------------------------------------------------------------------------- */

const char *plan_check_prefix(struct bytes prefix, bool allow_root)
{
    if (prefix.len == 0) return "`--sync` needs a prefix that is not empty";
    if (allow_root || !bytes_eq(prefix, bytes_str("/"))) return NULL;
    return "the prefix is just /, as \"$UNSET/\" would be; for all keys below /, add "
           "`--allow-root`";
}

int plan_delete_limit(struct bytes text, uint64_t keys, uint64_t *out)
{
    const bool percent = text.len > 0 && text.data[text.len - 1] == '%';
    uint64_t number = 0;
    text.len -= percent;
    if (text_parse_uint(text, 10, &number, NULL) < 0 || (percent && number > 100)) return E_INVAL;
    *out = percent ? keys * number / 100 : number;
    return 0;
}

static void warn_of(const struct plan *p, const char *verb, const struct plan_doubt *d)
{
    if (d->count == 0) return;
    cli_warn(&p->out.ctl->err, "this %s %s; %s %" PRIu64 " such key(s)", verb, d->first.text,
             p->rules.holds ? "--keep-leased prevents that for all" : "there are", d->count);
}

static void warn(struct plan *p)
{
    struct cli_out *err = &p->out.ctl->err;
    if (p->kept_revision > 0 && p->rules.revision == 0)
        cli_warn(err,
                 "keys that the input lacks are newer than all its lines, so another "
                 "client may have created them; if you removed all of them, add --rev %" PRId64
                 "; if only some, give the mod_revision of the newest of those",
                 p->kept_revision);
    if (!p->spares_all) warn_of(p, "deletes", &p->leased);
    warn_of(p, "changes", &p->unleased);
    if (p->unmoved.count > 0)
        cli_warn(err,
                 "--keep-leased keeps the stored lease of %s; there are %" PRIu64 " such key(s)",
                 p->unmoved.first.text, p->unmoved.count);
    if (p->skipped > 0)
        cli_warn(err,
                 "skipped %" PRIu64 " key(s) whose lease has ended; --no-leases "
                 "restores them",
                 p->skipped);
}

bool plan__spares_all(struct plan *p)
{
    if (!p->rules.holds || p->deletions == 0 || (!p->spares_all && p->out.counts.unmet == 0))
        return false;
    cli_warn(&p->out.ctl->err,
             "nothing is deleted, since a key in conflict may be the new name of one of "
             "%" PRIu64 " key(s) that the input lacks; the line of a renamed key must have no "
             "mod_revision",
             p->deletions);
    return true;
}

/* Plans the changes for a held source, and decides whether they may be made. */
static int check_held(struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    uint64_t limit = 0;
    int rc =
        plan_compare(p, (struct offline_key_stream){key_sort_next, &p->source}, p->source.count);
    key_sort_deinit(&p->source);
    if (rc < 0) return rc;
    if (plan_delete_limit(r->max_deletes, p->stored_count, &limit) == 0 && p->deletions > limit)
        return refuse(p, cli_fail(p->out.em, CLI_CONDITION_FALSE,
                                  "%" PRIu64 " of %" PRIu64 " key(s) would be deleted, which is "
                                  "more than --max-deletes %s; nothing was changed; check the "
                                  "input and --prefix",
                                  p->deletions, p->stored_count, cli_text(r->max_deletes)));
    warn(p);
    if (r->dry_run) (void)plan__spares_all(p);
    if (p->out.conflicts == 0 || !(p->out.mode == WRITER_ATOMIC || r->dry_run)) return 0;
    return refuse(p, cli_fail(p->out.em, CLI_CONDITION_FALSE,
                              "%" PRIu64 " key(s) had a conflict; nothing was changed",
                              p->out.conflicts));
}

int plan_finish(struct plan *p, int rc)
{
    if (rc == 0 && p->rules.holds && p->rules.compares) rc = check_held(p);
    if (rc == 0) rc = plan__apply(p);
    cli_bar_end(&p->out.bar);
    if (!p->rules.holds) warn(p);
    if (rc == E_LEASE_NOT_FOUND && copies_leases(&p->rules) && p->rules.lease == 0)
        errmsg_advise(p->out.em, rc, "--no-leases writes the keys without their leases");
    return rc < 0 ? writer_fail(&p->out, CLI_ERROR, rc) : 0;
}

/* Whatever produces a held source cannot have known of a write after this revision. */
static int note_start(struct plan *p)
{
    struct key_pager keys = stored_keys(p);
    const int rc = key_pager_peek(&keys, p->out.em);
    p->stored_revision = p->out.counts.revision = keys.revision;
    return rc;
}

int plan_init(struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    key_sort_init(&p->source);
    key_sort_init(&p->held_puts);
    key_sort_init(&p->held_deletions);
    key_sort_init(&p->overwritten);
    key_sort_init(&p->refused);
    p->held_puts.keeps_first = r->guard == PLAN_IF_ABSENT;
    buf_init(&p->largest, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&p->grants, &os_heap, INPUT_RECORD_BYTES_MAX);
    p->shares_terminal = p->out.bar.to != NULL && isatty(STDOUT_FILENO) == 1;
    if (r->lists) p->out.on_applied = plan__list_applied;
    if (r->guard == PLAN_IF_UNCHANGED) p->out.on_guarded = plan__note_guarded;
    if (p->out.arg == NULL) p->out.arg = p;
    if (!r->dry_run && p->divert == NULL) {
        writer_init(&p->out);
        if (r->catches_signals && !r->holds) signals_catch(p->out.client);
    }
    return p->out.rc == 0 && r->holds && r->compares ? note_start(p) : p->out.rc;
}

void plan_deinit(struct plan *p)
{
    cli_bar_end(&p->out.bar);
    if (signals_caught()) (void)cli_out_flush(&p->out.ctl->err);
    signals_release();
    writer_deinit(&p->out);
    key_sort_deinit(&p->source);
    key_sort_deinit(&p->held_puts);
    key_sort_deinit(&p->held_deletions);
    key_sort_deinit(&p->overwritten);
    key_sort_deinit(&p->refused);
    buf_deinit(&p->largest);
    buf_deinit(&p->grants);
}
