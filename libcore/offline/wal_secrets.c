/* Secrets are overwritten in the bytes of the entry, so every output format is covered, including
 * those that print an entry without decoding it. */
#include "offline/wal_secrets.h"

#include "base/err.h"
#include "pb/raftpb.h"
#include "pb/wire.h"

/* The fields of InternalRaftRequest whose messages hold secrets. In each of them, field 2 is the
 * password. */
enum { AUTHENTICATE = 1012, USER_ADD = 1100, USER_CHANGE_PASSWORD = 1103, PASSWORD = 2 };

/* Returns the number of the request's other secret: its hash or token. 0: it has no secrets. */
static uint32_t other_secret(uint32_t request)
{
    if (request == USER_ADD) return 4;
    return request == AUTHENTICATE || request == USER_CHANGE_PASSWORD ? 3 : 0;
}

/* `copy` holds the bytes of `record`, of which `request` is a part. */
static void blot(uint8_t *copy, struct bytes record, const struct pb_field *request)
{
    struct pb_reader r = pb_reader_of(request->data);
    struct pb_field f;
    while (pb_next(&r, &f) == 1) {
        bool secret = f.number == PASSWORD || f.number == other_secret(request->number);
        if (!secret || f.wire != PB_WIRE_LEN) continue;
        memset(copy + (f.data.data - record.data), '*', f.data.len);
    }
}

int offline_hide_secrets(struct wal_view *v, struct arena *arena)
{
    struct pb_entry e;
    if (v->type != WAL_ENTRY || pb_entry_decode(v->data, &e) < 0 || e.type != PB_ENTRY_NORMAL) {
        return 0;
    }
    struct pb_reader r = pb_reader_of(e.data);
    struct pb_field f;
    uint8_t *copy = NULL;
    while (pb_next(&r, &f) == 1) {
        if (f.wire != PB_WIRE_LEN || other_secret(f.number) == 0) continue;
        if (copy == NULL) {
            copy = arena_new(arena, v->data.len);
            if (copy == NULL) return E_NOMEM;
            memcpy(copy, v->data.data, v->data.len);
        }
        blot(copy, v->data, &f);
    }
    if (copy != NULL) v->data.data = copy;
    return 0;
}
