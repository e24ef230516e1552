/* The counts of a step's reads; see meter.h. */
#include "os/meter.h"

#if METER_ON

#include <stdio.h>

#include "base/assert.h"
#include "env/backend.h"

static const struct limit {
    const char *name;
    size_t rows, bytes;
} LIMITS[] = {
#define METER(name, rows, bytes) [METER_##name] = {#name, rows, bytes},
#include "os/meter.def"
#undef METER
};

static _Thread_local struct meter own;
/* Set by the first meter_wrap(), before there are other threads. */
static struct backend inner;

struct meter meter_enter(enum meter_kind kind)
{
    const struct meter outer = own;
    own = (struct meter){.kind = kind};
    return outer;
}

void meter_leave(struct meter outer)
{
    own = outer;
}

void meter_step(void)
{
    own.rows = own.bytes = 0;
}

/* The check comes before the row is added, so one row of any size may follow the budget. */
static int count(int rc, const struct bytes *value)
{
    const struct limit *limit = &LIMITS[own.kind];
    if (own.kind == METER_NONE) return rc;
    if (own.rows > limit->rows || own.bytes > limit->bytes) {
        char line[128];
        (void)snprintf(line, sizeof line, "a step of the kind %s has read %zu rows with %zu bytes",
                       limit->name, own.rows, own.bytes);
        assert_failed(__FILE__, __LINE__, line);
    }
    own.rows++;
    if (rc == 0 && value != NULL) own.bytes += value->len;
    return rc;
}

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    return count(inner.get(r, t, key, value), value);
}

static int seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    return count(inner.seek(c, key, k, v), v);
}

static int next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    return count(inner.next(c, k, v), v);
}

static int get_brief(struct backend_read *r, struct bytes key, enum backend_need need,
                     struct backend_brief *out)
{
    return count(inner.get_brief(r, key, need, out),
                 need == BACKEND_NEED_LENGTH ? NULL : &out->bytes);
}

/* A value of format 1 is lent whole, but the caller uses one part of it. */
static int get_part(struct backend_read *r, struct bytes key, size_t offset,
                    struct backend_part *part)
{
    const int rc = inner.get_part(r, key, offset, part);
    struct bytes used = part->bytes;
    if (used.len > BACKEND_PART_BYTES && part->in_place) used.len = BACKEND_PART_BYTES;
    return count(rc, &used);
}

void meter_wrap(struct backend *b)
{
    if (inner.get == NULL) inner = *b;
    ASSERT(b->get == inner.get);
    b->get = get;
    b->seek = seek;
    b->next = next;
    b->get_brief = get_brief;
    b->get_part = get_part;
}

#endif
