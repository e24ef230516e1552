/* The JSON of members: any bytes are refused, or read, written and read again to the same.
 * The input is also taken as each JSON response of another member, and as a backup's manifest.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdint.h>

#include "backup/manifest.h"
#include "base/assert.h"
#include "base/json.h"
#include "membership/membership.h"
#include "os/heap.h"
#include "peer/peer_int.h"
#include "server/cluster/peer_call.h"

struct pair {
    struct arena arena;
    struct buf first;
    struct buf second;
};

static void pair_init(struct pair *p)
{
    arena_init(&p->arena, &os_heap, 1u << 28);
    buf_init(&p->first, &os_heap, 1u << 28);
    buf_init(&p->second, &os_heap, 1u << 28);
}

static void pair_deinit(struct pair *p)
{
    arena_deinit(&p->arena);
    buf_deinit(&p->first);
    buf_deinit(&p->second);
}

#ifdef PLANT_OVERFLOW
/* The bug: a name is taken to be short. */
static void planted(const struct member *m)
{
    uint8_t name[8];
    if (m->name.len > 0) memcpy(name, m->name.data, m->name.len);
    ASSERT(m->name.len == 0 || name[0] == m->name.data[0]);
}
#else
static void planted(const struct member *m)
{
    (void)m;
}
#endif

static void check_member(struct bytes in)
{
    struct pair p;
    struct member_context c = {0};
    pair_init(&p);
    if (member_decode(in, &p.arena, &c, NULL) == 0) {
        planted(&c.member);
        int rc = member_put_context(&c, &p.first);
        ASSERT(rc == 0);
        struct member_context again = {0};
        rc = member_decode(buf_bytes(&p.first), &p.arena, &again, NULL);
        ASSERT(rc == 0);
        rc = member_put_context(&again, &p.second);
        ASSERT(rc == 0);
        ASSERT(bytes_eq(buf_bytes(&p.first), buf_bytes(&p.second)));
    }
    pair_deinit(&p);
}

/* All tokens, and the text of each string. */
static void check_tokens(struct bytes in)
{
    struct json_reader r;
    struct json_token t;
    struct buf text;
    buf_init(&text, &os_heap, 1u << 28);
    json_init(&r, in);
    while (json_next(&r, &t) == 0 && t.kind != JSON_END) {
        if (t.kind != JSON_STRING && t.kind != JSON_KEY) continue;
        int rc = json_unquote(t.text, &text);
        ASSERT(rc == 0);
    }
    ASSERT(json_offset(&r) <= in.len);
    buf_deinit(&text);
}

static void check_peer_responses(struct bytes in)
{
    struct arena arena;
    struct member members[RAFT_MEMBERS_MAX];
    size_t count = 0;
    int64_t now_ms = 0;
    arena_init(&arena, &os_heap, 1u << 28);
    int rc = server__parse_members(in, &arena, members, &count);
    ASSERT(rc < 0 || (count > 0 && count <= RAFT_MEMBERS_MAX));
    arena_deinit(&arena);
    struct json_token version = server__json_field(in, "etcdserver");
    if (version.kind == JSON_STRING) (void)etcd_version_parse(version.text);
    (void)peer__probe_time_ms(in, &now_ms);
}

/* The file that a manifest names may be deleted, so it must be in the same directory. */
static void check_manifest(struct bytes in)
{
    struct backup_manifest m;
    if (backup_manifest_parse(in, &m, NULL) == 0) ASSERT(strchr(m.file, '/') == NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    check_tokens(bytes_of(data, len));
    check_member(bytes_of(data, len));
    check_peer_responses(bytes_of(data, len));
    check_manifest(bytes_of(data, len));
    return 0;
}
