/* The program of a request: its phases, and the face for reads beside raft. */
#include "apply/apply_int.h"
#include "mvcc/replace.h"
#include "mvcc/values.h"

void apply__spend(uint32_t *budget, uint32_t steps)
{
    *budget = *budget > steps ? *budget - steps : 0;
}

void apply__spend_row(uint32_t *budget, size_t bytes)
{
    apply__spend(budget, (uint32_t)(1 + bytes / MVCC_BYTES_PER_ROW));
}

bool apply__may_read(const struct apply_txn *x, uint32_t *budget)
{
    if (x->gate.may_read == NULL || x->gate.may_read(x->gate.arg)) return true;
    *budget = 0;
    return false;
}

void apply__txn_init(struct apply_txn *x, struct mvcc *m, struct lease_table *leases,
                     const struct alloc *alloc, struct arena *arena, struct apply_result *result)
{
    /* Not the frames: they are large, and filled before they are read. */
    memset((char *)x + offsetof(struct apply_txn, phase), 0,
           sizeof *x - offsetof(struct apply_txn, phase));
    x->frames = STACK_IN(x->first_frames, alloc);
    x->m = m;
    x->leases = leases;
    x->alloc = alloc;
    x->arena = arena;
    x->result = result;
    x->check_ranges = false;
    x->prog = NULL;
    x->prog_count = x->prog_cap = 0;
    x->current = mvcc_revision(m);
    x->compacted = mvcc_compacted(m);
}

int apply__txn_push(struct apply_txn *x, const struct apply__prog_op *op)
{
    if (x->prog_count == x->prog_cap) {
        size_t cap = x->prog_cap == 0 ? 1 : x->prog_cap * 2;
        struct apply__prog_op *prog = arena_new(x->arena, cap * sizeof *prog);
        if (prog == NULL) return E_NOMEM;
        if (x->prog_count > 0) memcpy(prog, x->prog, x->prog_count * sizeof *prog);
        x->prog = prog;
        x->prog_cap = cap;
    }
    x->prog[x->prog_count++] = *op;
    return 0;
}

int apply__txn_set(struct apply_txn *x, const Etcdserverpb__TxnRequest *txn)
{
    ASSERT(x->prog_count == 0);
    int rc = apply__txn_push(x, &(struct apply__prog_op){.kind = APPLY_OP_TXN});
    if (rc < 0) return rc;
    x->first_frames[0] = (struct apply__frame){.txn = txn};
    x->frames.count = 1;
    x->phase = APPLY__COMPARE;
    x->check_ranges = true;
    return 0;
}

int apply__txn_set_op(struct apply_txn *x, const struct apply__prog_op *op)
{
    ASSERT(x->prog_count == 0);
    x->phase = APPLY__CHECK;
    return apply__txn_push(x, op);
}

int apply__txn_base(struct apply_txn *x)
{
    if (x->base != NULL) return 0;
    struct mvcc_view *v = x->result != NULL ? &x->result->view : &x->own_view;
    int rc = x->leases == NULL ? mvcc_view_open(x->m, 0, v) : mvcc_view_open_entry(x->m, 0, v);
    if (rc < 0) return rc;
    if (x->result != NULL) x->result->view_open = true;
    x->base = v;
    return 0;
}

void apply__txn_deinit(struct apply_txn *x)
{
    if (x->range_open) mvcc_range_deinit(&x->range);
    if (x->delete_open) mvcc_delete_deinit(&x->delete);
    if (x->base == &x->own_view) mvcc_view_close(x->base);
    stack_deinit(&x->frames);
    x->range_open = x->delete_open = false;
    x->base = NULL;
    x->phase = APPLY__FINISHED;
}

/* Between CHECK and EXEC: the ops of the result, shaped as the program. */
static int result_shape(struct apply_txn *x)
{
    if (x->result == NULL) return 0;
    int rc = apply__result_ops(x->result, x->prog_count);
    for (size_t i = 0; rc == 0 && i < x->prog_count; i++) {
        x->result->ops[i].kind = x->prog[i].kind;
        x->result->ops[i].succeeded = x->prog[i].succeeded;
        x->result->ops[i].op_count = x->prog[i].op_count;
    }
    return rc;
}

static int check_step(struct apply_txn *x, uint32_t *budget)
{
    while (x->at < x->prog_count) {
        if (*budget == 0) return 1;
        apply__spend(budget, 1);
        x->answer = apply__check_op(x, &x->prog[x->at]);
        if (x->answer < 0) return 0;
        x->at++;
    }
    x->at = 0;
    return result_shape(x);
}

static int run_phases(struct apply_txn *x, uint32_t *budget, struct errmsg *em)
{
    int rc = 0;
    if (x->phase == APPLY__COMPARE) {
        rc = apply__compare_step(x, budget, em);
        mvcc_view_rest(x->base); /* the view lives as long as the result */
        if (rc != 0) return rc;
        x->phase = APPLY__CHECK;
    }
    if (x->phase == APPLY__CHECK) {
        rc = check_step(x, budget);
        if (rc != 0) return rc;
        x->phase = x->answer < 0 ? APPLY__FINISHED : APPLY__EXEC;
    }
    if (x->phase == APPLY__EXEC) {
        rc = apply__exec_step(x, budget, em);
        if (rc != 0) return rc;
        x->phase = APPLY__FINISHED;
    }
    return 0;
}

int apply__txn_step(struct apply_txn *x, uint32_t *budget, struct errmsg *em)
{
    int rc = run_phases(x, budget, em);
    apply__txn_assert_no_reader(x);
    return rc;
}

/* ---- reads beside raft ----------------------------------------------------------------------- */

struct apply_read {
    const struct alloc *alloc;
    struct arena arena;
    struct apply_result *result;
    struct apply_txn txn;
    struct mvcc_hold history; /* which a range may name; the view of each is opened later */
};

int apply_read_new(const struct alloc *alloc, struct mvcc *m, const Etcdserverpb__TxnRequest *txn,
                   struct apply_read **out)
{
    ASSERT(apply_txn_is_readonly(txn));
    struct apply_read *r = alloc_zero(alloc, sizeof *r);
    if (r == NULL) return E_NOMEM;
    r->alloc = alloc;
    arena_init(&r->arena, alloc, APPLY_ARENA_BYTES_MAX);
    r->result = apply__result_new(alloc, 0);
    int rc = r->result == NULL ? E_NOMEM : 0;
    if (rc == 0) {
        apply__txn_init(&r->txn, m, NULL, alloc, &r->arena, r->result);
        rc = apply__txn_set(&r->txn, txn);
    }
    if (rc == 0) rc = mvcc_hold_keep(m, mvcc_compacted(m), &r->history);
    if (rc == 0) rc = apply__txn_base(&r->txn);
    if (rc < 0) {
        apply_read_free(r);
        return rc;
    }
    /* One pinned revision judges and answers all of it. */
    r->txn.current = r->txn.base->current;
    r->txn.compacted = r->txn.base->compacted;
    r->result->revision = r->txn.current;
    *out = r;
    return 0;
}

void apply_read_set_gate(struct apply_read *r, struct apply_row_gate gate)
{
    r->txn.gate = gate;
}

int apply_read_step(struct apply_read *r, uint32_t *budget, struct errmsg *em)
{
    if (*budget == 0) *budget = 1;
    int rc = apply__txn_step(&r->txn, budget, em);
    if (rc != 0) return rc;
    return r->txn.answer;
}

uint32_t apply_read_ranges(const struct apply_read *r)
{
    return r->txn.tally.looks + r->txn.tally.ranges;
}

struct apply_result *apply_read_take(struct apply_read *r)
{
    ASSERT(r->txn.phase == APPLY__FINISHED);
    ASSERT(r->txn.answer == 0);
    struct apply_result *result = r->result;
    r->result = NULL;
    r->txn.base = NULL;
    mvcc_hold_close(&r->history);
    return result;
}

void apply_read_free(struct apply_read *r)
{
    if (r == NULL) return;
    apply__txn_deinit(&r->txn);
    mvcc_hold_close(&r->history);
    apply_result_free(r->result);
    arena_deinit(&r->arena);
    alloc_free(r->alloc, r, sizeof *r);
}
