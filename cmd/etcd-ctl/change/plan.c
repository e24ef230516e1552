/* The rules: which differences become changes, and which plans are refused; see plan.h.
 *
 * Each key is judged alone, by its stored and its wanted version, and an accepted change goes on to
 * apply.c. Only note_conflict() lets one key affect others. A change that deserves a warning is
 * counted, and each kind of warning is printed once, with its first key. */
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

/* No stored key has this revision or version. offline_diff() therefore reports each held key that
 * has it, and plan_put() can compare the leases. */
enum { UNMATCHED = -1 };

enum { SPARED_REVISIONS_MAX = 4 * 1000 * 1000 };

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
    return keytext_spares(&r->filter, keytext_name(r->prefix, key));
}

static bool is_of_own_lock(const struct pb_kv *kv)
{
    return kv != NULL && key_is_of_own_lock(kv->key, kv->lease);
}

static bool copies_leases(const struct plan_rules *r)
{
    return r->leases == PLAN_LEASES_COPIED || r->leases == PLAN_LEASES_IF_ALIVE;
}

void plan__doubt(struct plan_doubt *d, struct bytes key, const char *why)
{
    if (d->count++ > 0) return;
    errmsg_set(&d->first, "%s", why);
    key_blame(&d->first, key);
}

/* An export does not state its revision. Its newest key errs only towards a conflict. */
static int64_t exported_revision(const struct plan *p)
{
    return p->rules.revision > 0 ? p->rules.revision : p->source_revision;
}

enum { HISTORY_MATCHES, HISTORY_DIFFERS, HISTORY_UNKNOWN };

/* Compares a line's mod_revision with that of its key at `revision`. Returns one of the above, or
 * an error. */
static int look_up(struct plan *p, const struct pb_kv *line, int64_t revision)
{
    struct pb_kv then;
    const int rc = key_read(p->out.ctl, line->key, revision, &then, p->out.em);
    if (rc == 0) return then.mod_revision == line->mod_revision ? HISTORY_MATCHES : HISTORY_DIFFERS;
    if (rc != E_COMPACTED && rc != E_FUTURE_REV) return rc;
    ctl_forget_error(p->out.ctl, p->out.em);
    return HISTORY_UNKNOWN;
}

/* If a line in conflict was renamed, its value exists only under the old name. So nothing is
 * deleted unless the line was surely exported under its present name. If the history proves that
 * it was not, the old name is among the keys of the line's revision, and those are spared.
 *
 * An equal value is a conflict too, since another client may have made the same edit. But it is
 * stored under the line's name, so no other key must be spared for it. */
static int note_conflict(struct plan *p, const struct pb_kv *put, bool is_equal)
{
    const int64_t revision = put->mod_revision;
    const int64_t exported = revision > exported_revision(p) ? revision : exported_revision(p);
    writer_conflict(&p->out, put->key);
    if (is_equal) return 0;
    p->spares_all |= revision == 0;
    if (revision == 0 || map_u64_get(&p->spared, (uint64_t)revision) != NULL) return 0;
    int rc = look_up(p, put, exported);
    p->spares_all |= rc != HISTORY_MATCHES;
    /* A line that was read earlier than the others may be an old version of its own key. */
    if (rc == HISTORY_DIFFERS && revision < exported) rc = look_up(p, put, revision);
    if (rc != HISTORY_DIFFERS) return rc < 0 ? rc : 0;
    if (p->spared.count == 0)
        cli_warn(&p->out.ctl->err,
                 "the input gives %s mod_revision %" PRId64
                 ", but that key was not written at that revision, so its line may be renamed or "
                 "copied; the keys that were written then are skipped too; to create a key, remove "
                 "mod_revision from its line",
                 ctl_quoted(put->key).text, revision);
    if (p->spared.count == SPARED_REVISIONS_MAX) return E_TOOBIG;
    return map_u64_put(&p->spared, (uint64_t)revision, p);
}

static int64_t choose_lease(struct plan *p, int64_t stored, const struct pb_kv *wanted)
{
    const struct plan_rules *r = &p->rules;
    const int64_t lease = r->lease == 0 && copies_leases(r) ? wanted->lease : r->lease;
    if (!r->keep_leased || stored == 0) return lease;
    if (lease != 0 && lease != stored)
        plan__doubt(&p->unmoved, wanted->key, "--keep-leased ignores its lease in the input");
    return stored;
}

/* Counts a put that changes its key's stored lease, or else the one in the source. */
static void note_lease(struct plan *p, const struct pb_kv *put, int64_t stored, int64_t wanted)
{
    const int64_t had = stored != 0 ? stored : wanted;
    if (had == 0 || had == put->lease || p->rules.leases == PLAN_LEASES_STORED) return;
    if (put->lease != 0) {
        plan__doubt(&p->moved, put->key, "once written, it expires with another lease than before");
    } else {
        plan__doubt(&p->unleased, put->key,
                    stored != 0 && p->rules.holds
                        ? "it loses its lease and never expires, unless --keep-leased is given"
                        : "once written without its lease, it never expires");
    }
}

/* A comparison on a range sees only the keys that exist, so only a comparison of its own shows that
 * an unchanged key has been deleted. */
static int keep(struct plan *p, const struct pb_kv *stored)
{
    const struct op op = {.key = stored->key, .revision = stored->mod_revision, .guard = OP_IF_AT};
    return p->out.mode == WRITER_ATOMIC && !p->rules.dry_run ? writer_prefer(&p->out, &op) : 0;
}

static int plan_put(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted)
{
    const struct plan_rules *r = &p->rules;
    const struct pb_kv was = stored != NULL ? *stored : (struct pb_kv){.lease = 0};
    struct pb_kv put = *wanted;
    if (r->compares && put.mod_revision == UNMATCHED) put.mod_revision = 0;
    put.lease = choose_lease(p, was.lease, wanted);
    const bool is_equal = stored != NULL && was.lease == put.lease &&
                          bytes_eq(was.value, put.value);
    if (r->compares && r->guard == PLAN_IF_UNCHANGED && put.mod_revision != was.mod_revision)
        return note_conflict(p, &put, is_equal);
    if (is_equal) return keep(p, &was);
    const int lives = r->leases == PLAN_LEASES_IF_ALIVE ? plan__lease_lives(p, put.lease) : 1;
    p->skipped += lives == 0;
    if (lives <= 0) return lives;
    note_lease(p, &put, was.lease, wanted->lease);
    if (r->compares && stored == NULL && put.lease != 0)
        plan__doubt(&p->revived, put.key, "it is created with a lease, and may be a released lock");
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
    if (r->guard == PLAN_IF_UNCHANGED && stored->mod_revision > exported_revision(p)) {
        if (stored->mod_revision > p->kept_revision) p->kept_revision = stored->mod_revision;
        writer_conflict(&p->out, stored->key);
        return 0;
    }
    if (stored->lease != 0)
        plan__doubt(
            &p->leased, stored->key,
            r->holds
                ? "it has a lease, as a lock does, and is deleted unless --keep-leased is given"
                : "it has a lease, as a lock does, and is deleted");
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
    const bool copies_lease = kv->lease != 0 && copies_leases(r);
    const int rc = copies_lease && old_key.len > 0 ? plan__check_rename(p, old_key, kv->key) : 0;
    if (rc < 0) return rc;
    if (r->names_deletions) return plan__submit(p, kv, NULL);
    if (!r->compares) return plan_put(p, NULL, kv);
    if (wanted.mod_revision == 0) wanted.mod_revision = UNMATCHED;
    wanted.version = UNMATCHED;
    return key_sort_put(&p->source, &wanted, p->out.em);
}

/* --- comparing -------------------------------------------------------------------------------- */

static struct key_pager stored_keys(const struct plan *p)
{
    return (struct key_pager){.ctl = p->out.ctl,
                              .client = p->out.client,
                              .prefix = p->rules.prefix,
                              .revision = p->rules.holds ? 0 : p->stored_revision,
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

/* Gives the most deletions that `text` allows among `keys` keys. */
static int delete_limit(struct bytes text, uint64_t keys, uint64_t *out)
{
    const bool percent = text.len > 0 && text.data[text.len - 1] == '%';
    uint64_t number = 0;
    text.len -= percent;
    if (text_parse_uint(text, 10, &number, NULL) < 0 || (percent && number > 100)) return E_INVAL;
    *out = percent ? keys * number / 100 : number;
    return 0;
}

static int check_deletions(struct plan *p)
{
    const struct bytes text = p->rules.max_deletes;
    uint64_t limit = 0;
    if (p->may_lack_start && p->deletions > 0)
        return refuse(p, cli_fail(p->out.em, CLI_BAD_ARGS,
                                  "nothing was changed, since the key of the first line might be "
                                  "deleted; give the password with --password-file"));
    if (p->unproven != NULL && text.len == 0 && p->deletions > 0)
        return refuse(p, cli_fail(p->out.em, CLI_CONDITION_FALSE,
                                  "nothing was changed: %" PRIu64 " of %" PRIu64
                                  " key(s) would be deleted, but %s",
                                  p->deletions, p->stored_count, p->unproven));
    if (delete_limit(text, p->stored_count, &limit) < 0 || p->deletions <= limit) return 0;
    return refuse(p, cli_fail(p->out.em, CLI_CONDITION_FALSE,
                              "%" PRIu64 " of %" PRIu64 " key(s) would be deleted, which is "
                              "more than --max-deletes %s; nothing was changed; check the "
                              "source and --prefix, or raise the limit",
                              p->deletions, p->stored_count, cli_text(text)));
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
    return rc < 0 ? rc : check_deletions(p);
}

/* --- the whole plan --------------------------------------------------------------------------- */

const char *plan_check_prefix(struct bytes prefix, bool allow_root)
{
    if (prefix.len == 0) return "`--sync` needs a prefix that is not empty";
    if (allow_root || !bytes_eq(prefix, bytes_str("/"))) return NULL;
    return "the prefix is just /, as \"$UNSET/\" would be; for all keys below /, add "
           "`--allow-root`";
}

const char *plan_check_limit(struct bytes text)
{
    uint64_t limit = 0;
    if (delete_limit(text, 0, &limit) == 0) return NULL;
    return "`--max-deletes` takes a number of keys, or a whole percentage such as 10%";
}

static void warn_of(struct cli_out *err, const struct plan_doubt *d)
{
    if (d->count > 0)
        cli_warn(err, "%s; there are %" PRIu64 " such key(s)", d->first.text, d->count);
}

static void warn(struct plan *p)
{
    struct cli_out *err = &p->out.ctl->err;
    if (p->kept_revision > 0 && p->rules.revision == 0)
        cli_warn(err,
                 "some keys that the input lacks are not deleted: they are newer than all of its "
                 "lines, so another client may have created them; if you removed all of them, add "
                 "--rev %" PRId64
                 "; if you removed only some, set --rev to the highest mod_revision of the removed "
                 "lines; see \"import --if-unchanged\" in reference/import-and-export.md",
                 p->kept_revision);
    if (p->out.key_was_repeated && p->out.conflicts > 0)
        cli_warn(err, "the input repeats a key, so one of its lines may have been applied although "
                      "another is a conflict; give each key once");
    if (!p->spares_all) warn_of(err, &p->leased);
    warn_of(err, &p->unleased);
    if (p->unknown.count == 0) warn_of(err, &p->revived);
    warn_of(err, &p->moved);
    warn_of(err, &p->unmoved);
    if (p->skipped > 0)
        cli_warn(err,
                 "skipped %" PRIu64 " key(s) whose lease has ended; --no-leases "
                 "restores them as permanent keys",
                 p->skipped);
}

bool plan__spares_all(struct plan *p)
{
    if (!p->rules.holds || p->deletions == 0 || (!p->spares_all && !p->out.name_was_taken))
        return false;
    cli_warn(&p->out.ctl->err,
             "nothing is deleted, since a key in conflict may be the new name of one of "
             "%" PRIu64
             " key(s) that the input lacks; delete those once the conflicts are resolved",
             p->deletions);
    return true;
}

/* Plans the changes for a held source, and decides whether they may be made. */
static int check_held(struct plan *p)
{
    int rc =
        plan_compare(p, (struct offline_key_stream){key_sort_next, &p->source}, p->source.count);
    key_sort_deinit(&p->source);
    if (rc < 0) return rc;
    plan__settle_leases(p);
    warn(p);
    if (p->rules.dry_run) (void)plan__spares_all(p);
    return 0;
}

/* A dry run lists the changes before a failure too, which stays the one that is reported. */
static int settle(struct plan *p, int rc)
{
    struct errmsg later = {""};
    const int settled = plan__settle_rehearsal(p, rc == 0 ? p->out.em : &later);
    return rc == 0 ? settled : rc;
}

int plan_finish(struct plan *p, int rc)
{
    const bool checks_first = p->rules.holds && p->rules.compares;
    rc = settle(p, rc);
    if (rc == 0 && checks_first) rc = check_held(p);
    if (rc == 0 && p->out.conflicts > 0 && (p->out.mode == WRITER_ATOMIC || p->rules.dry_run))
        rc = refuse(p, cli_fail(p->out.em, CLI_CONDITION_FALSE,
                                "%" PRIu64 " key(s) had a conflict; nothing was changed",
                                p->out.conflicts));
    if (rc == 0) rc = plan__apply(p);
    cli_bar_end(&p->out.bar);
    if (!checks_first) warn(p);
    if (rc == E_LEASE_NOT_FOUND && p->rules.leases == PLAN_LEASES_COPIED && p->rules.lease == 0)
        errmsg_advise(p->out.em, rc, PLAN_LEASE_ADVICE);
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
    map_u64_init(&p->spared, &os_heap, ctl_now_ns());
    p->held_puts.keeps_first = r->guard == PLAN_IF_ABSENT;
    buf_init(&p->largest, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&p->grants, &os_heap, INPUT_RECORD_BYTES_MAX);
    p->shares_terminal = p->out.bar.to != NULL && isatty(STDOUT_FILENO) == 1;
    if (r->lists) p->out.on_applied = plan__list_applied;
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
    map_u64_deinit(&p->spared);
    buf_deinit(&p->largest);
    buf_deinit(&p->grants);
    plan__end_check(p);
    plan__end_rehearsal(p);
}
