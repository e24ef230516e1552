/* The decisions about a whole plan, and its operations; see plan.h. */
#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/text.h"
#include "plan/plan_int.h"

/* --- rules ------------------------------------------------------------------------------------ */

bool plan_ends_in_name(struct bytes prefix)
{
    const uint8_t last = prefix.len > 0 ? prefix.data[prefix.len - 1] : '/';
    return (last >= '0' && last <= '9') || (last >= 'a' && last <= 'z') ||
           (last >= 'A' && last <= 'Z') || last > INT8_MAX;
}

enum plan_refusal plan_check_prefix(const struct plan_rules *r)
{
    if (!r->deletes) return PLAN_ACCEPTED;
    if (r->prefix.len == 0 && !r->allow_all && plan_has_guard(r->command, PLAN_GUARD_EMPTY_PREFIX))
        return PLAN_PREFIX_IS_EMPTY;
    if (bytes_eq(r->prefix, bytes_str("/")) && !r->allow_root &&
        plan_has_guard(r->command, PLAN_GUARD_ROOT_PREFIX))
        return PLAN_PREFIX_IS_ROOT;
    return PLAN_ACCEPTED;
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

void plan_init(struct plan *p, const struct plan_rules *rules, const struct alloc *alloc,
               uint64_t seed)
{
    *p = (struct plan){.rules = *rules};
    ASSERT(plan_check_prefix(rules) == PLAN_ACCEPTED);
    ASSERT(rules->holds || !rules->deletes || !plan__guards(p, PLAN_GUARD_PUTS_FIRST));
    ASSERT(rules->holds || !rules->atomic);
    ASSERT(!rules->keep_leased || plan__guards(p, PLAN_GUARD_KEEP_LEASED));
    ASSERT(rules->max_deletes.len == 0 || plan__guards(p, PLAN_GUARD_LIMIT));
    map_u64_init(&p->spared, alloc, seed);
    buf_init(&p->weighed, alloc, (size_t)4 * MAX_REQUEST_BYTES_DEFAULT);
}

void plan_deinit(struct plan *p)
{
    map_u64_deinit(&p->spared);
    buf_deinit(&p->weighed);
}

/* --- the whole plan --------------------------------------------------------------------------- */

static enum plan_refusal check_limit(const struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    uint64_t limit = 0;
    if (p->deletions == 0 || !plan__guards(p, PLAN_GUARD_LIMIT)) return PLAN_ACCEPTED;
    if (r->may_lack_start) return PLAN_MAY_LACK_START;
    if (r->max_deletes.len == 0) return r->is_complete ? PLAN_ACCEPTED : PLAN_NEEDS_LIMIT;
    if (plan_delete_limit(r->max_deletes, p->stored_count, &limit) < 0 || p->deletions > limit)
        return PLAN_EXCEEDS_LIMIT;
    return PLAN_ACCEPTED;
}

enum plan_refusal plan_check(const struct plan *p)
{
    const struct plan_rules *r = &p->rules;
    if (!r->deletes) return PLAN_ACCEPTED;
    /* A producer that has failed also gives no keys. */
    if (p->source_count == 0 && (r->holds || p->deletions > 0) && !r->allow_empty &&
        plan__guards(p, PLAN_GUARD_EMPTY_SOURCE))
        return PLAN_SOURCE_IS_EMPTY;
    if (p->notes[PLAN_NOTE_SIBLING].count > 0 && !p->has_sibling &&
        plan__guards(p, PLAN_GUARD_SIBLING))
        return PLAN_DELETES_SIBLING;
    return check_limit(p);
}

enum plan_refusal plan_check_conflicts(const struct plan *p, uint64_t count)
{
    return count > 0 && (p->rules.atomic || p->rules.dry_run) ? PLAN_HAS_CONFLICTS : PLAN_ACCEPTED;
}

bool plan_spares_deletions(const struct plan *p, bool name_was_taken)
{
    return p->rules.holds && p->deletions > 0 && (p->spares_all || name_was_taken);
}

bool plan_warns_of(const struct plan *p, enum plan_note_kind kind)
{
    if (p->notes[kind].count == 0) return false;
    if (kind == PLAN_NOTE_LEASED) return !p->spares_all;
    if (kind == PLAN_NOTE_REVIVED) return p->notes[PLAN_NOTE_UNKNOWN_LEASE].count == 0;
    return kind != PLAN_NOTE_UNKNOWN_LEASE && kind != PLAN_NOTE_SIBLING; /* these are errors */
}

/* --- operations ------------------------------------------------------------------------------- */

bool plan_make_op(const struct plan *p, const struct pb_kv *kv, bool deletes, struct plan_op *out)
{
    const struct plan_rules *r = &p->rules;
    *out = (struct plan_op){.key = kv->key,
                            .value = kv->value,
                            .lease = kv->lease,
                            .revision = r->condition == PLAN_IF_ABSENT ? 0 : kv->mod_revision,
                            .guard = r->condition == PLAN_ALWAYS ? PLAN_OP_ALWAYS : PLAN_OP_IF_AT,
                            .deletes = deletes,
                            .keeps_lease = r->leases == PLAN_LEASES_STORED};
    if (!deletes) return map_u64_get(&p->spared, (uint64_t)out->revision) == NULL;
    if (r->condition != PLAN_IF_AS_COMPARED && plan__guards(p, PLAN_GUARD_NEWER_KEY)) {
        out->guard = r->atomic ? PLAN_OP_ALWAYS : PLAN_OP_IF_NOT_AFTER; /* see the prefix's guard */
        out->revision = p->stored_revision;
    }
    return true;
}

struct plan_op plan_key_guard(const struct pb_kv *kv)
{
    return (struct plan_op){.key = kv->key, .revision = kv->mod_revision, .guard = PLAN_OP_IF_AT};
}

struct plan_op plan_prefix_guard(const struct plan *p, struct bytes end)
{
    ASSERT(p->rules.atomic);
    return (struct plan_op){.key = p->rules.prefix,
                            .guard_end = end,
                            .revision = p->stored_revision,
                            .guard = PLAN_OP_IF_NOT_AFTER};
}
