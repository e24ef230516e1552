/* Random syncs of a small store with a history, while other clients write. The checks are the
 * promises of doc/reference/import-and-export.md, doc/reference/commands.md and `rollback --help`.
 * They look only at the flags, the source, and the store before and after. */
#include <stdio.h>

#include "base/prng.h"
#include "kit.h"

enum { SEEDS = 20000, HISTORY = 14, REVISIONS_MAX = 32, HOLDER = 0xa, WAITER = 0xb, ENDED = 0xe };

/* In key order. The prefix is "app" or "app/", and the job may run under the lock "app/lock". */
enum { LOCK = 4, QUEUED = 5, EXCLUDED = 6, SIBLINGS = 7, KEYS = 9 };
static const char *const NAMES[KEYS] = {"app/a",     "app/b",      "app/c",
                                        "app/d",     "app/lock/a", "app/lock/b",
                                        "app/x.bak", "apple",      "apple/own"};

struct entry {
    char value; /* 0: the key is absent */
    int64_t revision, lease;
};

struct keys {
    struct entry at[KEYS];
};

struct world {
    struct prng rng;
    uint64_t seed;
    struct keys history[REVISIONS_MAX];
    int64_t revision, compacted;
    /* The job: */
    struct plan_rules rules;
    size_t key_count; /* that have the prefix */
    struct keys source;
    int renamed_from, renamed_to; /* -1: no line was renamed */
    int limit;                    /* -1: none */
    int intruder;                 /* the key that another client puts after the comparison, or -1 */
    /* Its outcome: */
    struct keys compared, before, after;
    enum plan_refusal refusal;
    bool conflicts[KEYS], written[KEYS], has_conflict;
};

#define PROMISE(w, holds)                                                                          \
    do {                                                                                           \
        if (!(holds)) fail_msg("seed %d: %s", (int)(w)->seed, #holds);                             \
    } while (0)

static bool chance(struct world *w, unsigned one_in)
{
    return prng_below(&w->rng, one_in) == 0;
}

static int any_key(struct world *w)
{
    return (int)prng_below(&w->rng, w->key_count);
}

static struct keys *now(struct world *w)
{
    return &w->history[w->revision];
}

static struct keys *next_revision(struct world *w)
{
    assert_true(w->revision + 1 < REVISIONS_MAX);
    w->history[w->revision + 1] = *now(w);
    w->revision++;
    return now(w);
}

static void write_randomly(struct world *w, struct entry *e, int key)
{
    const int64_t other = chance(w, 4) ? HOLDER : 0;
    const int64_t lease = key == LOCK ? HOLDER : key == QUEUED ? WAITER : other;
    *e = (struct entry){(char)('0' + prng_below(&w->rng, 3)), w->revision, lease};
    if (chance(w, 4)) *e = (struct entry){0};
}

/* --- the job ---------------------------------------------------------------------------------- */

static void choose_flags(struct world *w, struct plan_rules *r)
{
    static const char *const LIMITS[] = {"0", "1", "2", "3", "4"};
    static const struct bytes PATTERN = {(const uint8_t *)"*.bak", 5};
    if (chance(w, 2)) r->own_lock = bytes_str(NAMES[LOCK]);
    w->limit = -1;
    if (r->command == PLAN_ROLLBACK) return;
    w->limit = (int)prng_between(&w->rng, -1, 4);
    if (w->limit >= 0) r->max_deletes = bytes_str(LIMITS[w->limit]);
    r->allow_empty = chance(w, 2);
    r->keep_leased = chance(w, 4);
    if (r->command == PLAN_MIRROR) return;
    r->is_complete = chance(w, 2);
    r->atomic = chance(w, 4);
    if (chance(w, 2)) r->condition = PLAN_IF_UNCHANGED;
    if (chance(w, 2)) r->filter = (struct keytext_filter){.patterns = &PATTERN, .pattern_count = 1};
}

/* Edits an export as a user would. An edited line keeps its revision, and so may a renamed one. */
static void edit_source(struct world *w)
{
    const int from = (int)prng_below(&w->rng, LOCK);
    const int to = (int)prng_below(&w->rng, LOCK);
    for (uint64_t n = prng_below(&w->rng, 3); n > 0; n--) {
        struct entry *e = &w->source.at[any_key(w)];
        if (chance(w, 2)) *e = (struct entry){0};
        if (chance(w, 2)) e->value = 'e';
    }
    if (chance(w, 10)) w->source = (struct keys){0};
    if (from == to || w->source.at[from].revision == 0 || chance(w, 2)) return;
    w->source.at[to] = w->source.at[from];
    w->source.at[from] = (struct entry){chance(w, 2) ? 'r' : 0, w->source.at[to].revision, 0};
    w->renamed_from = from;
    w->renamed_to = to;
}

static void make_world(struct world *w, uint64_t seed)
{
    static const enum plan_command COMMANDS[] = {PLAN_IMPORT, PLAN_IMPORT, PLAN_ROLLBACK,
                                                 PLAN_MIRROR};
    *w = (struct world){.seed = seed, .revision = 1, .renamed_from = -1, .renamed_to = -1};
    prng_init(&w->rng, seed);
    w->key_count = chance(w, 3) ? KEYS : SIBLINGS;
    w->rules = rules_of(COMMANDS[seed % COUNT(COMMANDS)], w->key_count == KEYS ? "app" : "app/");
    choose_flags(w, &w->rules);
    while (w->revision < HISTORY) {
        const int key = any_key(w);
        write_randomly(w, &next_revision(w)->at[key], key);
    }
    w->source = w->history[prng_between(&w->rng, chance(w, 2) ? HISTORY - 2 : 1, HISTORY)];
    if (w->rules.command != PLAN_ROLLBACK) edit_source(w);
    if (w->rules.command == PLAN_ROLLBACK && chance(w, 3) && w->source.at[0].lease != 0 &&
        w->source.at[0].revision != now(w)->at[0].revision)
        w->source.at[0].lease = ENDED;
    if (chance(w, 4)) w->compacted = prng_between(&w->rng, 1, HISTORY);
    w->intruder = chance(w, 3) ? (int)prng_below(&w->rng, LOCK) : -1;
}

/* --- running it ------------------------------------------------------------------------------- */

static const struct pb_kv *side(const struct keys *keys, size_t key, struct pb_kv *out)
{
    const struct entry *e = &keys->at[key];
    *out = kv_of(NAMES[key], "", e->revision, e->lease);
    out->value = bytes_of(&e->value, 1);
    return e->value != 0 ? out : NULL;
}

static enum plan_answer answer(const struct world *w, const struct plan_step *s, size_t key)
{
    if (s->action == PLAN_ASK_LEASE) return s->kv.lease == ENDED ? PLAN_NO : PLAN_YES;
    if (s->revision < w->compacted) return PLAN_UNKNOWN;
    return w->history[s->revision].at[key].revision == s->kv.mod_revision ? PLAN_YES : PLAN_NO;
}

static void compare(struct world *w, struct plan *p, struct plan_step steps[KEYS])
{
    struct keys source = w->source;
    enum plan_refusal refusal = PLAN_ACCEPTED;
    struct pb_kv stored;
    struct pb_kv wanted;
    for (size_t key = 0; key < w->key_count; key++) {
        if (side(&source, key, &wanted) != NULL && p->rules.holds &&
            plan_admit(p, &wanted, BYTES_EMPTY, &refusal) != PLAN_ADMITTED)
            source.at[key].value = 0;
        p->source_count += source.at[key].value != 0;
        p->stored_count += w->compared.at[key].value != 0;
    }
    for (size_t key = 0; key < w->key_count; key++) {
        struct plan_step *s = &steps[key];
        s->stored = side(&w->compared, key, &stored);
        s->wanted = source.at[key].value != 0 ? side(&w->source, key, &wanted) : NULL;
        while ((s->stored != NULL || s->wanted != NULL) && plan_decide(p, s) == 0 && plan_asks(s))
            plan_answer(s, answer(w, s, key));
        w->conflicts[key] = s->action == PLAN_DO_CONFLICT;
        w->has_conflict |= w->conflicts[key];
    }
}

/* Sends the steps that have `action`. Returns whether a key that had to be absent was not. */
static bool send(struct world *w, const struct plan *p, const struct plan_step steps[KEYS],
                 enum plan_action action)
{
    bool name_was_taken = false;
    for (size_t key = 0; key < KEYS; key++) {
        struct plan_op op;
        if (steps[key].action != action) continue;
        const bool is_made = plan_make_op(p, &steps[key].kv, action == PLAN_DO_DELETE, &op);
        if (is_made && plan_op_is_met(&op, now(w)->at[key].revision)) {
            struct entry *e = &next_revision(w)->at[key];
            *e = (struct entry){0};
            if (!op.deletes) *e = (struct entry){(char)op.value.data[0], w->revision, op.lease};
            w->written[key] = true;
        } else {
            w->conflicts[key] = w->has_conflict = true;
            name_was_taken |= is_made && op.revision == 0;
        }
    }
    return name_was_taken;
}

static bool holds_for_all_keys(struct world *w, struct plan_op guard)
{
    bool holds = true;
    for (size_t key = 0; key < KEYS; key++)
        holds &= plan_op_is_met(&guard, now(w)->at[key].revision);
    return holds;
}

static void run(struct world *w, struct test_heap *heap)
{
    struct plan_step steps[KEYS] = {0};
    struct plan p;
    plan_init(&p, &w->rules, &heap->alloc, w->seed);
    p.stored_revision = w->revision;
    w->compared = *now(w);
    compare(w, &p, steps);
    if (w->intruder >= 0) {
        struct entry *e = &next_revision(w)->at[w->intruder];
        *e = (struct entry){'i', w->revision, 0};
    }
    w->before = *now(w);
    w->refusal = plan_check(&p);
    if (w->refusal == PLAN_ACCEPTED) w->refusal = plan_check_conflicts(&p, w->has_conflict);
    if (w->refusal == PLAN_ACCEPTED && w->rules.atomic &&
        !holds_for_all_keys(w, plan_prefix_guard(&p, bytes_str("aq"))))
        w->refusal = PLAN_HAS_CONFLICTS;
    if (w->refusal == PLAN_ACCEPTED && !plan_spares_deletions(&p, send(w, &p, steps, PLAN_DO_PUT)))
        (void)send(w, &p, steps, PLAN_DO_DELETE);
    w->after = *now(w);
    plan_deinit(&p);
}

/* --- the promises ----------------------------------------------------------------------------- */

static bool is_excluded(const struct world *w, int key)
{
    return key == EXCLUDED && w->rules.filter.pattern_count > 0;
}

static bool is_of_lock(const struct world *w, const struct keys *keys, int key)
{
    return w->rules.own_lock.len > 0 && keys->at[key].value != 0 &&
           (key == LOCK || (key == QUEUED && keys->at[key].lease == WAITER));
}

static bool is_left_alone(const struct world *w, int key)
{
    return is_excluded(w, key) || is_of_lock(w, &w->compared, key) ||
           (w->rules.command != PLAN_MIRROR && is_of_lock(w, &w->source, key));
}

static bool has_source_key(const struct world *w, int from)
{
    for (int key = from; key < KEYS; key++) {
        if (w->source.at[key].value != 0) return true;
    }
    return false;
}

static bool is_extra(const struct world *w, int key)
{
    const struct entry *e = &w->compared.at[key];
    return e->value != 0 && w->source.at[key].value == 0 && !is_left_alone(w, key) &&
           !(w->rules.keep_leased && e->lease != 0);
}

static void check_deletion(const struct world *w, int key)
{
    const struct plan_rules *r = &w->rules;
    PROMISE(w, is_extra(w, key));
    PROMISE(w, key != w->intruder || r->command == PLAN_MIRROR);
    if (r->command == PLAN_ROLLBACK) return;
    PROMISE(w, has_source_key(w, 0) || r->allow_empty);
    PROMISE(w, key < SIBLINGS || has_source_key(w, SIBLINGS));
}

static void check_put(const struct world *w, int key)
{
    const struct plan_rules *r = &w->rules;
    const struct entry *was = &w->compared.at[key];
    const struct entry *is = &w->after.at[key];
    const int64_t lease = r->command == PLAN_MIRROR ? 0 : w->source.at[key].lease;
    const bool keeps = r->command == PLAN_IMPORT && r->keep_leased && was->lease != 0;
    PROMISE(w, is->value == w->source.at[key].value && !is_left_alone(w, key));
    PROMISE(w, is->lease == (keeps ? was->lease : lease) && is->lease != ENDED);
    PROMISE(w, is->value != was->value || is->lease != was->lease);
    PROMISE(w, key != w->intruder || r->condition == PLAN_ALWAYS);
    PROMISE(w, r->condition != PLAN_IF_UNCHANGED || was->revision == w->source.at[key].revision);
}

/* The value of a renamed line that was not written must stay under its old name. Only the history
 * can keep another line from overwriting it. */
static void check_rename(const struct world *w)
{
    const int from = w->renamed_from;
    if (from < 0 || !w->conflicts[w->renamed_to]) return;
    if (w->compared.at[w->renamed_to].value == w->source.at[w->renamed_to].value) return;
    PROMISE(w, !w->written[from] || (w->compacted > 0 && w->after.at[from].value != 0));
}

/* A run that meets no obstacle makes the destination equal to the source. */
static void check_result(const struct world *w)
{
    if (w->refusal != PLAN_ACCEPTED || w->has_conflict || w->intruder >= 0) return;
    for (int key = 0; key < KEYS; key++) {
        const struct entry *wanted = &w->source.at[key];
        if (is_left_alone(w, key) || wanted->lease == ENDED) continue;
        if (wanted->value != 0 || is_extra(w, key))
            PROMISE(w, w->after.at[key].value == wanted->value);
    }
}

/* Each refusal needs its cause. */
static void check_refusal(const struct world *w)
{
    int extras = 0;
    for (int key = 0; key < KEYS; key++)
        extras += is_extra(w, key);
    if (w->refusal == PLAN_NEEDS_LIMIT)
        PROMISE(w, extras > 0 && w->limit < 0 && !w->rules.is_complete);
    if (w->refusal == PLAN_EXCEEDS_LIMIT) PROMISE(w, w->limit >= 0 && extras > w->limit);
    if (w->refusal == PLAN_SOURCE_IS_EMPTY)
        PROMISE(w, !w->rules.allow_empty && w->source.at[0].value == 0);
    if (w->refusal == PLAN_DELETES_SIBLING) PROMISE(w, !has_source_key(w, SIBLINGS));
    if (w->refusal == PLAN_HAS_CONFLICTS) PROMISE(w, w->rules.atomic);
    PROMISE(w, w->refusal == PLAN_ACCEPTED || w->rules.command != PLAN_ROLLBACK);
}

static void check(const struct world *w)
{
    int deletions = 0;
    for (int key = 0; key < KEYS; key++) {
        if (!w->written[key]) continue;
        PROMISE(w, !w->rules.atomic || (!w->has_conflict && w->intruder < 0));
        deletions += w->after.at[key].value == 0;
        (w->after.at[key].value == 0 ? check_deletion : check_put)(w, key);
    }
    if (w->limit >= 0 || (w->rules.command != PLAN_ROLLBACK && !w->rules.is_complete))
        PROMISE(w, deletions == 0 || deletions <= w->limit);
    check_rename(w);
    check_result(w);
    check_refusal(w);
}

static void random_syncs_keep_the_promises(void **state)
{
    static const enum plan_refusal MET[] = {PLAN_ACCEPTED,      PLAN_SOURCE_IS_EMPTY,
                                            PLAN_NEEDS_LIMIT,   PLAN_DELETES_SIBLING,
                                            PLAN_EXCEEDS_LIMIT, PLAN_HAS_CONFLICTS};
    static struct world w;
    unsigned outcomes[PLAN_HAS_CONFLICTS + 1] = {0};
    struct test_heap heap;
    test_heap_init(&heap);
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        make_world(&w, seed);
        run(&w, &heap);
        check(&w);
        outcomes[w.refusal]++;
    }
    test_heap_check_empty(&heap);
    for (size_t i = 0; i < COUNT(MET); i++)
        assert_in_range(outcomes[MET[i]], SEEDS / 200, SEEDS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(random_syncs_keep_the_promises)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
