/* Finds names and URLs that would harm upstream in an entry's bytes (apply/bad_value.h). */
#include "apply/bad_value.h"

#include "auth/auth.h"
#include "base/err.h"
#include "etcdserverpb.pb-c.h"
#include "membership/member.h"
#include "pb/scan.h"
#include "pb/wire.h"

/* Fields of an InternalRaftRequest, and of the two deletions. */
enum { FIELD_AUTH_FIRST = 1000, FIELD_USER_DELETE = 1101, FIELD_ROLE_DELETE = 1201 };
enum { DELETE_NAME = 1 };

/* Returns the auth or member request in `data`; its number is 0 if there is none. */
static struct pb_field request_of(struct bytes data)
{
    struct pb_reader r = pb_reader_of(data);
    struct pb_field f;
    while (pb_next(&r, &f) == 1) {
        if (f.number >= FIELD_AUTH_FIRST && f.wire == PB_WIRE_LEN) return f;
    }
    return (struct pb_field){.number = 0};
}

static bool is_undecodable(struct bytes data)
{
    struct pb_bounds bounds = pb_bounds_own;
    struct pb_cost cost;
    bounds.zero_bytes = true;
    return pb_scan(&etcdserverpb__internal_raft_request__descriptor, data, &bounds, NULL, &cost,
                   NULL) == E_PROTO;
}

bool apply_has_bad_text(struct bytes data)
{
    return request_of(data).number != 0 && is_undecodable(data);
}

static bool deletes_long_name(const struct pb_field *request)
{
    if (request->number != FIELD_USER_DELETE && request->number != FIELD_ROLE_DELETE) return false;
    struct pb_reader r = pb_reader_of(request->data);
    struct pb_field f;
    while (pb_next(&r, &f) == 1) {
        if (f.number == DELETE_NAME && f.wire == PB_WIRE_LEN && f.data.len > AUTH_NAME_BYTES_MAX)
            return true;
    }
    return false;
}

static bool has_bad_url(struct bytes data, const struct alloc *alloc)
{
    struct pb_conf_change cc;
    struct member_context context;
    struct arena arena;
    if (pb_conf_change_decode(data, &cc) < 0 || cc.type == PB_REMOVE_NODE) return false;
    arena_init(&arena, alloc, SIZE_MAX / 2);
    const int rc = member_decode(cc.context, &arena, &context, NULL);
    const bool bad = rc == 0 ? member_has_bad_peer_url(&context.member) : rc == E_NOMEM;
    arena_deinit(&arena);
    return bad;
}

bool apply_has_bad_value(const struct pb_entry *e, const struct alloc *alloc)
{
    if (e->type == PB_ENTRY_CONF_CHANGE) return has_bad_url(e->data, alloc);
    const struct pb_field request = request_of(e->data);
    return request.number != 0 && (deletes_long_name(&request) || is_undecodable(e->data));
}
