/* The table of alarms: any rows of table alarm, then any raises and clears, against a plain list.
 *
 * The input: a number of rows, each its length and its bytes, then operations of ten bytes: what, member id, type. A version is
 * ordered, never changes, and a store with the rows of its changes gives it back. The input is also
 * taken as the rows of a whole store (store_rows.h).
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdint.h>
#include <string.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "fake_backend.h"
#include "store_rows.h"
#include "test_heap.h"

enum { ROWS_MAX = 15, ROW_BYTES_MAX = 40, UP_MAX = 256 };

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct alarms *now;
    struct pb_alarm up[UP_MAX];
    size_t count;
};

struct input {
    const uint8_t *at;
    size_t left;
};

#ifdef PLANT_OVERFLOW
/* The bug: a row is taken to be short. */
static void planted(struct bytes row)
{
    uint8_t room[PB_ALARM_BYTES_MAX];
    if (row.len > 0) memcpy(room, row.data, row.len);
    ASSERT(row.len == 0 || room[0] == row.data[0]);
}
#else
static void planted(struct bytes row)
{
    (void)row;
}
#endif

static struct bytes take(struct input *in, size_t n)
{
    if (n > in->left) n = in->left;
    struct bytes b = bytes_of(in->at, n);
    in->at += n;
    in->left -= n;
    return b;
}

static uint8_t take_byte(struct input *in)
{
    struct bytes b = take(in, 1);
    return b.len == 0 ? 0 : b.data[0];
}

static size_t place_of(const struct world *w, struct pb_alarm a)
{
    size_t i = 0;
    while (i < w->count && (w->up[i].member_id != a.member_id || w->up[i].type != a.type))
        i++;
    return i;
}

static void check(const struct world *w, const struct alarms *a)
{
    ASSERT(alarm_count(a) == w->count);
    for (size_t i = 0; i < w->count; i++) {
        struct pb_alarm at = alarm_at(a, i);
        ASSERT(alarm_find(a, w->up[i]));
        ASSERT(alarm_has(a, (enum alarm_type)w->up[i].type));
        ASSERT(place_of(w, at) < w->count);
        if (i == 0) continue;
        struct pb_alarm before = alarm_at(a, i - 1);
        ASSERT(before.type < at.type ||
               (before.type == at.type && before.member_id < at.member_id));
    }
}

static int load(struct world *w, struct alarms **out)
{
    const struct backend *be = &w->store.face;
    struct backend_read *read = NULL;
    struct errmsg em = {""};
    int rc = be->read_begin(be->arg, &read, &em);
    ASSERT(rc == 0);
    rc = alarm_load(&w->heap.alloc, be, read, out, &em);
    ASSERT(rc == 0 || rc == E_CORRUPT);
    ASSERT((rc == 0) == (em.text[0] == '\0'));
    be->read_end(read);
    return rc;
}

/* What a store may hold, sound or not. False: it is refused. */
static bool load_rows(struct world *w, struct input *in)
{
    for (size_t n = take_byte(in) % (ROWS_MAX + 1); n > 0; n--) {
        struct bytes row = take(in, take_byte(in) % ROW_BYTES_MAX);
        planted(row);
        if (row.len > 0) fake_backend_set(&w->store, TABLE_ALARM, row, BYTES_EMPTY);
    }
    if (load(w, &w->now) < 0) return false;
    for (size_t i = 0; i < alarm_count(w->now); i++)
        w->up[w->count++] = alarm_at(w->now, i);
    return true;
}

static void note(struct world *w, struct pb_alarm a, const struct alarm_change *c)
{
    struct pb_alarm row;
    int rc = pb_alarm_decode(bytes_of(c->key_data, c->key_len), &row);
    ASSERT(rc == 0);
    ASSERT(row.member_id == a.member_id && row.type == a.type);
    if (c->del) {
        w->up[place_of(w, a)] = w->up[w->count - 1];
        w->count--;
    } else {
        w->up[w->count++] = a;
        fake_backend_set(&w->store, TABLE_ALARM, bytes_of(c->key_data, c->key_len), BYTES_EMPTY);
    }
}

static void operate(struct world *w, struct input *in)
{
    uint8_t what = take_byte(in);
    uint8_t raw[8] = {0};
    struct bytes id = take(in, what % 3 == 0 ? sizeof raw : 1);
    if (id.len > 0) memcpy(raw, id.data, id.len);
    struct pb_alarm a = {endian_load_le64(raw), (int8_t)take_byte(in)};
    struct alarm_change c;
    if (a.type == ALARM_NONE || w->count == UP_MAX) return;
    bool raise = what < 160;
    bool up = place_of(w, a) < w->count;
    int rc = raise ? alarm_raise(w->now, a, &c) : alarm_clear(w->now, a, &c);
    ASSERT(rc == 0);
    ASSERT(c.changed == (raise != up));
    ASSERT(c.del == (c.changed && !raise));
    check(w, w->now); /* the old version is as it was */
    if (c.changed) note(w, a, &c);
    alarm_unref(w->now);
    w->now = c.next;
    check(w, w->now);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w = {.count = 0};
    struct input in = {data, size};
    struct alarms *again = NULL;
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    if (load_rows(&w, &in)) {
        check(&w, w.now);
        while (in.left > 0)
            operate(&w, &in);
        int rc = load(&w, &again); /* rows that were cleared are still there: no fewer */
        ASSERT(rc == 0);
        ASSERT(alarm_count(again) >= alarm_count(w.now));
        alarm_unref(again);
    }
    alarm_unref(w.now);
    fake_backend_deinit(&w.store);
    ASSERT(w.heap.live_blocks == 0);
    check_store_rows(bytes_of(data, size));
    return 0;
}
