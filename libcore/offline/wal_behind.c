/* What lies behind the good part of a segment.
 *
 * A damaged record hides those behind it from every reader, though their bytes may be whole. Frames begin at multiples of
 * 8 and records with known bytes, so they are found again: a place counts when its frame and its record parse, and the
 * record behind it (if there is one) continues its crc. Such states and snapshots tell what had been committed. */
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/limits.h"
#include "offline/wal_check_int.h"
#include "pb/raftpb.h"
#include "wal/wal_fs.h"

enum {
    FRAME_BYTES = 8,
    ALIGN = 8,
    SIGN_BYTES = FRAME_BYTES + 3, /* a frame, and what every record begins with */
    PIECE_BYTES = 64 * 1024,
    /* A state record that no other confirms is believed when it is near what the good part says. */
    NEAR_MAX = 1 << 16,
    /* Places that look like a record and are read whole: no honest segment has more records behind a fault than this, and a
     * made-up one costs no more. */
    TRIES_MAX = 1 << 20
};

struct search {
    const struct disk *disk;
    struct disk_file *file;
    uint64_t size_bytes;
    struct buf piece; /* the file from `piece_at` on */
    uint64_t piece_at;
    struct arena arena;
    struct offline_wal_report *out;
    size_t tries;
    offline__record_fn each; /* may be NULL */
    void *arg;
};

/* `len` bytes at `at`, all of them in the file. */
static int bytes_at(struct search *s, uint64_t at, size_t len, const uint8_t **out)
{
    if (at < s->piece_at || at + len > s->piece_at + s->piece.len) {
        size_t want = len > PIECE_BYTES ? len : PIECE_BYTES;
        if (want > s->size_bytes - at) want = (size_t)(s->size_bytes - at);
        size_t got = 0;
        buf_reset(&s->piece);
        int rc = buf_reserve(&s->piece, want);
        if (rc == 0) rc = s->disk->read(s->disk->arg, s->file, at, s->piece.data, want, &got);
        if (rc < 0) return rc;
        s->piece.len = got;
        s->piece_at = at;
        if (got < len) return E_EOF;
    }
    *out = s->piece.data + (size_t)(at - s->piece_at);
    return 0;
}

/* The bytes of record and padding behind a frame that could be one; 0 when it could not. */
static uint64_t plausible(const uint8_t *p, uint64_t left, uint64_t *record_bytes)
{
    uint64_t word = endian_load_le64(p);
    uint64_t n = word & ((UINT64_C(1) << 56) - 1);
    uint64_t pad = (ALIGN - n % ALIGN) % ALIGN;
    uint64_t top = pad == 0 ? 0 : 0x80 | pad;
    if (word >> 56 != top || n < 4 || n > (uint64_t)WAL_RECORD_BYTES_MAX + 64) return 0;
    if (n + pad > left - FRAME_BYTES) return 0;
    /* Field 1, a type from 1 to 5, field 2. */
    if (p[8] != 0x08 || p[9] < 1 || p[9] > 5 || p[10] != 0x10) return 0;
    *record_bytes = n;
    return n + pad;
}

/* Reads the record at `at`. E_NOTFOUND: there is none. */
static int record_at(struct search *s, uint64_t at, struct pb_wal_record *out, uint64_t *end)
{
    const uint8_t *p;
    uint64_t left = s->size_bytes > at ? s->size_bytes - at : 0;
    if (left < SIGN_BYTES) return E_NOTFOUND;
    int rc = bytes_at(s, at, SIGN_BYTES, &p);
    if (rc < 0) return rc;
    uint64_t n;
    uint64_t behind = plausible(p, left, &n);
    if (behind == 0) return E_NOTFOUND;
    rc = bytes_at(s, at, (size_t)(FRAME_BYTES + n), &p);
    if (rc < 0) return rc;
    if (pb_wal_record_decode(bytes_of(p + FRAME_BYTES, (size_t)n), out) < 0) return E_NOTFOUND;
    *end = at + FRAME_BYTES + behind;
    return 0;
}

static void note_committed(struct search *s, const struct pb_wal_record *r)
{
    struct pb_hard_state state;
    struct pb_wal_snapshot snap;
    uint64_t index = 0;
    if (r->type == WAL_STATE && pb_hard_state_decode(r->data, &state) == 0) index = state.commit;
    if (r->type == WAL_SNAPSHOT && pb_wal_snapshot_decode(r->data, &s->arena, &snap) == 0)
        index = snap.index;
    arena_reset(&s->arena);
    if (index > s->out->committed_index) s->out->committed_index = index;
}

/* A lone record, whose crc nothing confirms. */
static void note_lone(struct search *s, const struct pb_wal_record *r)
{
    struct pb_hard_state state;
    const struct raft_hard_state *was = &s->out->state;
    if (r->type != WAL_STATE || pb_hard_state_decode(r->data, &state) < 0) return;
    if (state.term < was->term || state.term - was->term > NEAR_MAX) return;
    if (state.commit < was->commit || state.commit - was->commit > NEAR_MAX) return;
    note_committed(s, r);
}

/* Follows records from `at` on while each continues the crc of the one before it; the first is taken as it is, unless it stands
 * alone. `*end` is where they end, `at` when there are none. */
static int follow(struct search *s, uint64_t at, uint64_t *end)
{
    struct pb_wal_record r;
    uint32_t crc = 0;
    uint64_t next = at;
    *end = at;
    for (size_t n = 0;; n++) {
        int rc = record_at(s, *end, &r, &next);
        if (n == 1 && rc == E_NOTFOUND) note_lone(s, &r);
        if (rc < 0) return rc == E_NOTFOUND || rc == E_EOF ? 0 : rc;
        if (s->each != NULL) s->each(s->arg, r.type, r.data);
        bool fits = r.type == WAL_CRC ? r.crc == crc
                                      : crc32c_update(crc, r.data.data, r.data.len) == r.crc;
        /* The first one's own crc cannot be checked; a state or snapshot that is believed must have its crc confirmed by the
         * next record, so it is counted there. */
        if (n > 0 && !fits) return 0;
        if (n > 0) {
            s->out->behind_records += n == 1 ? 2 : 1;
            note_committed(s, &r);
        }
        crc = r.crc;
        *end = next;
    }
}

/* Looks at the place `at`; `*next` is where to go on. */
static int try_at(struct search *s, uint64_t at, uint64_t *next)
{
    struct pb_wal_record r;
    uint64_t end = at + ALIGN;
    uint64_t records = s->out->behind_records;
    *next = at + ALIGN;
    int rc = record_at(s, at, &r, &end);
    if (rc == E_NOTFOUND || rc == E_EOF) return 0;
    if (rc < 0) return rc;
    s->tries++;
    rc = follow(s, at, &end);
    if (rc == 0 && s->out->behind_records > records) *next = end;
    return rc;
}

static int search(struct search *s, uint64_t from)
{
    uint64_t at = (from + ALIGN - 1) / ALIGN * ALIGN;
    while (at < s->size_bytes && s->tries < TRIES_MAX) {
        int rc = try_at(s, at, &at);
        if (rc < 0) return rc;
    }
    return 0;
}

/* How many bytes from `from` on there are up to the last one that is not zero. */
static int measure(struct search *s, uint64_t from)
{
    for (uint64_t at = from; at < s->size_bytes;) {
        const uint8_t *p;
        size_t n = s->size_bytes - at < PIECE_BYTES ? (size_t)(s->size_bytes - at) : PIECE_BYTES;
        int rc = bytes_at(s, at, n, &p);
        if (rc == E_EOF) return 0; /* it became shorter under our eyes */
        if (rc < 0) return rc;
        /* Most of a preallocated segment is zeros, which memcmp() passes much faster. */
        const bool zeros = p[0] == 0 && memcmp(p, p + 1, n - 1) == 0;
        for (size_t i = n; !zeros && i-- > 0;) {
            if (p[i] == 0) continue;
            s->out->behind_bytes = at + i + 1 - from;
            break;
        }
        at += n;
    }
    return 0;
}

static int search_file(struct search s, const struct wal_opts *o, const char *dir, const char *name,
                       uint64_t from, struct errmsg *em)
{
    struct offline_wal_report *out = s.out;
    struct wal_path path;
    struct disk_stat st;
    int rc = wal_fs_join(dir, name, &path, em);
    if (rc < 0) return rc;
    rc = o->disk->open(o->disk->arg, path.text, DISK_READ, 0, &s.file);
    if (rc < 0) return wal_fs_fail(em, rc, "open", path.text);
    arena_init(&s.arena, o->alloc, SIZE_MAX / 2);
    buf_init(&s.piece, o->alloc, SIZE_MAX / 2);
    rc = o->disk->file_stat(o->disk->arg, s.file, &st);
    s.size_bytes = st.size_bytes;
    if (rc == 0) rc = measure(&s, from);
    /* Records end before the zeros do. */
    if (rc == 0 && out->behind_bytes > 0) {
        uint64_t end = (from + out->behind_bytes + ALIGN - 1) / ALIGN * ALIGN;
        if (end < s.size_bytes) s.size_bytes = end;
        rc = search(&s, from);
    }
    buf_deinit(&s.piece);
    arena_deinit(&s.arena);
    o->disk->close(o->disk->arg, s.file);
    return rc < 0 ? wal_fs_fail(em, rc, "read", path.text) : 0;
}

int offline__behind(const struct wal_opts *o, const char *dir, const char *name, uint64_t from,
                    struct offline_wal_report *out, struct errmsg *em)
{
    return search_file((struct search){.disk = o->disk, .out = out}, o, dir, name, from, em);
}

int offline__behind_each(const struct wal_opts *o, const char *dir, const char *name, uint64_t from,
                         offline__record_fn each, void *arg, struct errmsg *em)
{
    struct offline_wal_report ignored = {.fault = OFFLINE_WAL_SOUND};
    const struct search s = {.disk = o->disk, .out = &ignored, .each = each, .arg = arg};
    return search_file(s, o, dir, name, from, em);
}
