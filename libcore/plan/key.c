/* What becomes of one key; see plan.h.
 *
 * Each key is judged alone, by its stored and its wanted version. Only decide_conflict() lets one
 * key affect others. A decision that needs a query stops before it has counted anything, and starts
 * again with the answer. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "plan/plan_int.h"

enum { SPARED_REVISIONS_MAX = 4 * 1000 * 1000 };

void plan_note(struct plan *p, enum plan_note_kind kind, struct bytes key)
{
    struct plan_note *n = &p->notes[kind];
    if (n->count++ > 0) return;
    n->key_len = key.len < sizeof n->key ? key.len : sizeof n->key;
    if (n->key_len > 0) memcpy(n->key, key.data, n->key_len);
}

/* --- keys that are left alone ----------------------------------------------------------------- */

/* Returns whether `key`, which has the prefix, is to it as /apple is to /app. */
static bool is_sibling(struct bytes prefix, struct bytes key)
{
    return prefix.len > 0 && key.len > prefix.len && key.data[prefix.len] != '/' &&
           plan_ends_in_name(prefix);
}

static bool is_filtered(const struct plan_rules *r, struct bytes key)
{
    return !keytext_passes_all(&r->filter) &&
           keytext_spares(&r->filter, keytext_name(r->prefix, key));
}

/* A key holds or waits for the lock NAME if it is NAME/LEASE, and has that lease. */
static bool is_of_lock(struct bytes own, const struct pb_kv *kv)
{
    char id[sizeof "ffffffffffffffff"];
    size_t len = own.len;
    while (len > 0 && own.data[len - 1] != '/')
        len--;
    if (len == 0 || kv->key.len < len || memcmp(kv->key.data, own.data, len) != 0) return false;
    (void)snprintf(id, sizeof id, "%" PRIx64, (uint64_t)kv->lease);
    return bytes_eq(kv->key, own) ||
           (kv->lease != 0 &&
            bytes_eq(bytes_of(kv->key.data + len, kv->key.len - len), bytes_str(id)));
}

static inline bool is_of_own_lock(const struct plan *p, const struct pb_kv *kv)
{
    const struct plan_rules *r = &p->rules;
    return r->own_lock.len > 0 && kv != NULL && r->compares &&
           plan__guards(p, PLAN_GUARD_OWN_LOCK) && is_of_lock(r->own_lock, kv);
}

static bool copies_leases(const struct plan_rules *r)
{
    return r->leases == PLAN_LEASES_COPIED || r->leases == PLAN_LEASES_IF_ALIVE;
}

enum plan_admission plan_admit(struct plan *p, const struct pb_kv *kv, struct bytes old_key,
                               enum plan_refusal *refusal)
{
    const struct plan_rules *r = &p->rules;
    /* A stream leaves this to the server, which also names the record. */
    if (kv->key.len == 0 && (r->holds || r->dry_run)) {
        *refusal = PLAN_KEY_IS_EMPTY;
        return PLAN_NOT_ADMITTED;
    }
    if (kv->mod_revision > p->source_revision) p->source_revision = kv->mod_revision;
    p->has_sibling |= is_sibling(r->prefix, kv->key);
    /* These must not count against an empty source. Otherwise plan_decide() is early enough. */
    if (r->compares && (is_filtered(r, kv->key) || is_of_own_lock(p, kv))) return PLAN_LEFT_OUT;
    if (kv->lease == 0 || old_key.len == 0 || !copies_leases(r) ||
        !plan__guards(p, PLAN_GUARD_RENAMED_LEASE))
        return PLAN_ADMITTED;
    if (!p->has_grants) return PLAN_ASK_GRANTS;
    p->victim = plan__find_victim(p, old_key, kv->key);
    if (p->victim == NULL) return PLAN_ADMITTED;
    *refusal = PLAN_LEASE_WOULD_END;
    return PLAN_NOT_ADMITTED;
}

/* --- conflicts -------------------------------------------------------------------------------- */

/* An export does not state its revision. Its newest key errs only towards a conflict. */
static int64_t exported_revision(const struct plan *p)
{
    return p->rules.revision > 0 ? p->rules.revision : p->source_revision;
}

/* Makes query number `index` the action, unless it has its answer. Returns whether it did. */
static bool asks_history(struct plan_step *s, size_t index, int64_t revision)
{
    if (s->answer_count > index) return false;
    s->action = PLAN_ASK_HISTORY;
    s->revision = revision;
    return true;
}

static int spare(struct plan *p, struct plan_step *s)
{
    if (p->spared.count == SPARED_REVISIONS_MAX) return E_TOOBIG;
    s->is_first_spare = p->spared.count == 0;
    return map_u64_put(&p->spared, (uint64_t)s->kv.mod_revision, p);
}

/* If a line in conflict was renamed, its value exists only under the old name. So nothing is
 * deleted unless the line was surely exported under its present name. If the history proves that
 * it was not, the old name is among the keys of the line's revision, and those are spared.
 *
 * An equal value is a conflict too, since another client may have made the same edit. But it is
 * stored under the line's name, so no other key must be spared for it. */
static int decide_conflict(struct plan *p, struct plan_step *s, bool is_equal)
{
    const int64_t revision = s->kv.mod_revision;
    const int64_t exported = revision > exported_revision(p) ? revision : exported_revision(p);
    s->action = PLAN_DO_CONFLICT;
    if (is_equal) return 0;
    p->spares_all |= revision == 0;
    if (revision == 0 || map_u64_get(&p->spared, (uint64_t)revision) != NULL) return 0;
    if (asks_history(s, 0, exported)) return 0;
    /* A line that was read earlier than the others may be an old version of its own key. */
    if (s->answers[0] == PLAN_NO && revision < exported && asks_history(s, 1, revision)) return 0;
    const int rc = s->answers[s->answer_count - 1] == PLAN_NO ? spare(p, s) : 0;
    p->spares_all |= rc == 0 && s->answers[0] != PLAN_YES;
    return rc;
}

/* --- puts ------------------------------------------------------------------------------------- */

/* Returns whether the source has nothing new for a stored key. An earlier revision of the
 * destination has nothing for a key that was not written since, whatever becomes of leases. */
static bool is_as_wanted(const struct plan_rules *r, const struct pb_kv *stored,
                         const struct pb_kv *wanted)
{
    if (r->condition == PLAN_IF_AS_COMPARED) return stored->mod_revision == wanted->mod_revision;
    return r->leases == PLAN_LEASES_IGNORED && bytes_eq(stored->value, wanted->value);
}

/* Counts what a put does to its key's stored lease, or else to the one in the source. */
static void note_lease(struct plan *p, const struct plan_step *s, int64_t stored)
{
    const int64_t had = stored != 0 ? stored : s->wanted->lease;
    if (p->rules.compares && s->stored == NULL && s->kv.lease != 0)
        plan_note(p, PLAN_NOTE_REVIVED, s->kv.key);
    if (had == 0 || had == s->kv.lease || p->rules.leases == PLAN_LEASES_STORED) return;
    const enum plan_note_kind kind = s->kv.lease != 0 ? PLAN_NOTE_MOVED : PLAN_NOTE_UNLEASED;
    if (p->notes[kind].count == 0) p->notes[kind].lease_is_stored = stored != 0;
    plan_note(p, kind, s->kv.key);
}

/* Decides about a key whose condition holds, and whose value or lease differs. */
static void decide_write(struct plan *p, struct plan_step *s, const struct pb_kv *was)
{
    const bool needs_lease = p->rules.leases == PLAN_LEASES_IF_ALIVE && s->kv.lease != 0;
    if (needs_lease && s->answer_count == 0) {
        s->action = PLAN_ASK_LEASE;
    } else if (needs_lease && s->answers[0] != PLAN_YES) {
        plan_note(p, PLAN_NOTE_SKIPPED, s->kv.key);
    } else {
        note_lease(p, s, was->lease);
        if (p->rules.condition == PLAN_IF_AS_COMPARED) s->kv.mod_revision = was->mod_revision;
        s->action = PLAN_DO_PUT;
        p->puts++;
    }
}

/* Returns the lease that the flags or the source give a put. */
static int64_t offered_lease(const struct plan_rules *r, const struct pb_kv *wanted)
{
    return r->lease == 0 && copies_leases(r) ? wanted->lease : r->lease;
}

static bool keeps_lease(const struct plan_rules *r, const struct pb_kv *stored)
{
    return r->keep_leased && stored->lease != 0 && r->leases != PLAN_LEASES_IGNORED;
}

static int decide_put(struct plan *p, struct plan_step *s)
{
    const struct plan_rules *r = &p->rules;
    const struct pb_kv was = s->stored != NULL ? *s->stored : (struct pb_kv){.lease = 0};
    const int64_t offered = offered_lease(r, s->wanted);
    int rc = 0;
    s->kv.lease = keeps_lease(r, &was) ? was.lease : offered;
    const bool is_equal = s->stored != NULL && was.lease == s->kv.lease &&
                          bytes_eq(was.value, s->kv.value);
    if (r->compares && r->condition == PLAN_IF_UNCHANGED &&
        s->kv.mod_revision != was.mod_revision) {
        rc = decide_conflict(p, s, is_equal);
    } else if (!is_equal) {
        decide_write(p, s, &was);
    } else if (r->atomic) {
        /* A comparison on a range sees only the keys that exist, so only a comparison of its own
         * shows that an unchanged key has been deleted. */
        s->kv = was;
        s->action = PLAN_DO_KEEP;
    }
    if (rc == 0 && !plan_asks(s) && offered != 0 && offered != s->kv.lease)
        plan_note(p, PLAN_NOTE_UNMOVED, s->kv.key);
    return rc;
}

/* --- deletions -------------------------------------------------------------------------------- */

static void decide_deletion(struct plan *p, struct plan_step *s)
{
    const struct plan_rules *r = &p->rules;
    if (!r->deletes || (s->kv.lease != 0 && r->keep_leased)) return;
    if (is_sibling(r->prefix, s->kv.key)) plan_note(p, PLAN_NOTE_SIBLING, s->kv.key);
    if (r->condition == PLAN_IF_UNCHANGED && s->kv.mod_revision > exported_revision(p)) {
        if (s->kv.mod_revision > p->kept_revision) p->kept_revision = s->kv.mod_revision;
        s->action = PLAN_DO_CONFLICT;
        return;
    }
    if (s->kv.lease != 0) plan_note(p, PLAN_NOTE_LEASED, s->kv.key);
    s->action = PLAN_DO_DELETE;
    p->deletions++;
}

int plan_decide(struct plan *p, struct plan_step *s)
{
    const struct plan_rules *r = &p->rules;
    ASSERT(s->stored != NULL || s->wanted != NULL);
    s->kv = s->wanted != NULL ? *s->wanted : *s->stored;
    s->action = PLAN_DO_NOTHING;
    if (s->wanted != NULL) p->has_sibling |= is_sibling(r->prefix, s->kv.key);
    if (is_filtered(r, s->kv.key) || is_of_own_lock(p, s->stored)) return 0;
    if (r->leases != PLAN_LEASES_IGNORED && is_of_own_lock(p, s->wanted)) return 0;
    if (r->names_deletions) {
        s->action = PLAN_DO_DELETE;
        p->deletions++;
    } else if (s->wanted == NULL) {
        decide_deletion(p, s);
    } else if (s->stored == NULL || !is_as_wanted(r, s->stored, s->wanted)) {
        return decide_put(p, s);
    }
    return 0;
}

void plan_answer(struct plan_step *s, enum plan_answer answer)
{
    ASSERT(plan_asks(s));
    ASSERT(s->answer_count < PLAN_QUERIES_MAX);
    s->answers[s->answer_count++] = answer;
}
