/* The dump of the entries of the resolved log (wal/wal_log.h) after a snapshot or an index. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/wal_message.h"
#include "offline/wal_record.h"
#include "offline/wal_secrets.h"
#include "snap/snap.h"
#include "tool/wal_dump_int.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"

enum { SAY_BYTES_MAX = 2048 };

struct survey {
    struct wal_log_reader reader;
    struct wal_snapshot start;
    uint64_t first_segment; /* the index in its name, with `from_first` */
    bool from_index;        /* `start` has no term */
    struct pb_metadata metadata;
    bool has_metadata;
    struct raft_hard_state state;
    bool start_found;
    struct errmsg cut_short; /* set if an earlier segment ends inside a record */
};

/* ---- lines ------------------------------------------------------------------------------------------ */

void offline__dump_say(const struct offline__dump *d, const char *format, ...)
{
    char text[SAY_BYTES_MAX];
    if (d->o->say == NULL) return;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    d->o->say(d->o->say_arg, text);
}

int offline__dump_line(struct offline__dump *d)
{
    cli_put_bytes(d->out, buf_bytes(&d->line));
    cli_put_bytes(d->out, bytes_of(&d->o->line_end, 1));
    buf_reset(&d->line);
    arena_reset(&d->arena);
    return d->out->rc;
}

/* ---- pass one --------------------------------------------------------------------------------------- */

/* Returns the index of the last entry after the start, or that of the start. */
static raft_index last_of(const struct survey *s)
{
    return s->reader.log.last > s->start.index ? s->reader.log.last : s->start.index;
}

static int on_entry(const struct survey *s, const struct wal_step *step, struct errmsg *em)
{
    if (!wal_step_is_gap(step, s->start.index)) return 0;
    errmsg_set(em,
               "%s, snapshot[Index: %" PRIu64 ", Term: %" PRIu64 "], current entry[Index: %" PRIu64
               ", Term: %" PRIu64 "], len(ents): %" PRIu64,
               err_text(E_WAL_HOLE), s->start.index, s->start.term, step->entry.index,
               step->entry.term, last_of(s) - s->start.index);
    return E_WAL_HOLE;
}

static int on_snapshot(struct survey *s, struct wal_snapshot snap, struct errmsg *em)
{
    if (snap.index != s->start.index) return 0;
    if (!s->from_index && snap.term != s->start.term) {
        errmsg_set(em, "%s", err_text(E_WAL_SNAPSHOT_MISMATCH));
        return E_WAL_SNAPSHOT_MISMATCH;
    }
    s->start_found = true;
    return 0;
}

static int on_metadata(struct survey *s, const struct wal_view *v, struct errmsg *em)
{
    struct pb_metadata m = {0};
    if (pb_metadata_decode(v->data, &m) < 0) return E_CORRUPT;
    if (s->has_metadata &&
        (m.node_id != s->metadata.node_id || m.cluster_id != s->metadata.cluster_id)) {
        errmsg_set(em, "%s", err_text(E_WAL_METADATA));
        return E_WAL_METADATA;
    }
    s->metadata = m;
    s->has_metadata = true;
    return 0;
}

static int on_step(void *arg, const struct wal_step *step, struct errmsg *em)
{
    struct survey *s = arg;
    const int64_t type = step->record.type;
    if (type == WAL_STATE) s->state = step->state;
    if (type == WAL_METADATA) return on_metadata(s, &step->record, em);
    if (type == WAL_SNAPSHOT) return on_snapshot(s, step->snapshot, em);
    return type == WAL_ENTRY ? on_entry(s, step, em) : 0;
}

/* Reads the log once. As upstream: without a record of the start snapshot only a dump from an index goes on, with a hole
 * only one that has an end. */
static int survey(struct survey *s, struct offline__dump *d, struct errmsg *em)
{
    const uint64_t from = s->start.index > s->first_segment ? s->start.index : s->first_segment;
    int rc = wal_log_open(&s->reader, &d->wal, d->o->wal_dir, from, em);
    if (rc < 0) {
        if (rc == E_WAL_FILE_NOT_FOUND || rc == E_WAL_SEQUENCE)
            errmsg_prefix(em, "[openAtIndex] selectWALFiles failed");
        errmsg_prefix(em, "Failed opening WAL");
        return rc;
    }
    struct errmsg why = {"data is corrupt"};
    rc = wal_log_scan(&s->reader, on_step, s, &why);
    if (rc == 0 && !s->start_found && !d->o->from_index) {
        errmsg_set(&why, "%s", err_text(E_WAL_SNAPSHOT_NOT_FOUND));
        rc = E_WAL_SNAPSHOT_NOT_FOUND;
    }
    if ((rc == E_WAL_HOLE || rc == E_EOF) && d->o->end_index != UINT64_MAX) {
        offline__dump_say(d, "Failed reading all WAL: %s", why.text);
        return 0;
    }
    if (rc == E_EOF) {
        s->cut_short = why;
        return 0;
    }
    if (rc < 0) errmsg_set(em, "Failed reading WAL: %s", rc == E_NOMEM ? err_text(rc) : why.text);
    return rc;
}

/* ---- which entries are shown ------------------------------------------------------------------------ */

enum filter {
    FILTER_CONF = 1,
    FILTER_NORMAL = 2,
    FILTER_REQUEST = 4, /* normal, and no InternalRaftRequest */
    FILTER_INTERNAL = 8,
    FILTER_RANGE = 16,
    FILTER_PUT = 32,
    FILTER_DELETE_RANGE = 64,
    FILTER_TXN = 128,
    FILTER_COMPACTION = 256,
    FILTER_LEASE_GRANT = 512,
    FILTER_LEASE_REVOKE = 1024,
    FILTER_LEASE_CHECKPOINT = 2048
};

static const struct {
    const char *name;
    unsigned bit;
} FILTERS[] = {
    {"ConfigChange", FILTER_CONF},
    {"Normal", FILTER_NORMAL},
    {"Request", FILTER_REQUEST},
    {"InternalRaftRequest", FILTER_INTERNAL},
    {"IRRRange", FILTER_RANGE},
    {"IRRPut", FILTER_PUT},
    {"IRRDeleteRange", FILTER_DELETE_RANGE},
    {"IRRTxn", FILTER_TXN},
    {"IRRCompaction", FILTER_COMPACTION},
    {"IRRLeaseGrant", FILTER_LEASE_GRANT},
    {"IRRLeaseRevoke", FILTER_LEASE_REVOKE},
    {"IRRLeaseCheckpoint", FILTER_LEASE_CHECKPOINT},
};

static unsigned filter_bit(struct bytes name)
{
    for (size_t i = 0; i < sizeof FILTERS / sizeof *FILTERS; i++)
        if (bytes_eq(name, bytes_str(FILTERS[i].name))) return FILTERS[i].bit;
    return 0;
}

struct bytes offline_wal_unknown_type(const char *list)
{
    for (size_t n = 0; *list != '\0'; list += n + (list[n] == ',')) {
        n = strcspn(list, ",");
        if (n > 0 && filter_bit(bytes_of(list, n)) == 0) return bytes_of(list, n);
    }
    return BYTES_EMPTY;
}

static unsigned filter_named(const struct offline__dump *d, struct bytes name)
{
    const unsigned bit = filter_bit(name);
    if (bit != 0) return bit;
    offline__dump_say(d,
                      "[%.*s] is not a valid entry-type, ignored.\n"
                      "Please set entry-type to one or more of the following:\n"
                      "ConfigChange, Normal, Request, InternalRaftRequest,\n"
                      "IRRRange, IRRPut, IRRDeleteRange, IRRTxn,\n"
                      "IRRCompaction, IRRLeaseGrant, IRRLeaseRevoke, IRRLeaseCheckpoint",
                      (int)name.len, (const char *)name.data);
    return 0;
}

static unsigned filters_parse(const struct offline__dump *d, const char *list)
{
    unsigned bits = 0;
    if (*list == '\0') return 0;
    for (;;) {
        size_t n = strcspn(list, ",");
        bits |= filter_named(d, bytes_of(list, n));
        if (list[n] == '\0') return bits;
        list += n + 1;
    }
}

static unsigned request_bits(const Etcdserverpb__InternalRaftRequest *r)
{
    unsigned bits = FILTER_NORMAL | FILTER_INTERNAL;
    if (r->range != NULL) bits |= FILTER_RANGE;
    if (r->put != NULL) bits |= FILTER_PUT;
    if (r->delete_range != NULL) bits |= FILTER_DELETE_RANGE;
    if (r->txn != NULL) bits |= FILTER_TXN;
    if (r->compaction != NULL) bits |= FILTER_COMPACTION;
    if (r->lease_grant != NULL) bits |= FILTER_LEASE_GRANT;
    if (r->lease_revoke != NULL) bits |= FILTER_LEASE_REVOKE;
    if (r->lease_checkpoint != NULL) bits |= FILTER_LEASE_CHECKPOINT;
    return bits;
}

static unsigned entry_bits(const struct offline_entry *e)
{
    switch (e->kind) {
    case OFFLINE_ENTRY_REQUEST: return request_bits(e->request);
    case OFFLINE_ENTRY_CONF:
    case OFFLINE_ENTRY_BAD_CONF: return FILTER_CONF;
    case OFFLINE_ENTRY_OPAQUE: return FILTER_NORMAL | FILTER_REQUEST;
    case OFFLINE_ENTRY_OTHER: return 0;
    }
    return 0;
}

/* ---- pass two --------------------------------------------------------------------------------------- */

static int entry_text(const struct offline_entry *e, struct buf *out)
{
    int rc = buf_printf(out, "%4" PRIu64 "\t%10" PRIu64 "\t", e->e.term, e->e.index);
    if (rc < 0) return rc;
    switch (e->kind) {
    case OFFLINE_ENTRY_REQUEST:
        rc = buf_put_str(out, "norm\t");
        return rc < 0 ? rc : offline_message_text(&e->request->base, out);
    case OFFLINE_ENTRY_CONF: {
        const char *name = offline_conf_change_name(e->change.type);
        char number[16];
        (void)snprintf(number, sizeof number, "%d", e->change.type);
        return buf_printf(out, "conf\tmethod=%s id=%" PRIx64, name == NULL ? number : name,
                          e->change.node_id);
    }
    case OFFLINE_ENTRY_BAD_CONF: return buf_put_str(out, "conf\t???");
    case OFFLINE_ENTRY_OPAQUE: return buf_put_str(out, "norm\t???");
    case OFFLINE_ENTRY_OTHER: break;
    }
    return 0;
}

/* "STATUS|DATA" as two columns; what has no bar, or more, is told. */
static int decoded_text(struct bytes answer, struct buf *out)
{
    const uint8_t *bar = answer.len == 0 ? NULL : memchr(answer.data, '|', answer.len);
    if (bar == NULL) {
        int rc = buf_put_str(out, "\tdecoder output format is not right, print output anyway\t");
        return rc < 0 ? rc : buf_put_bytes(out, answer);
    }
    size_t n = (size_t)(bar - answer.data);
    struct bytes rest = bytes_of(bar + 1, answer.len - n - 1);
    bool more = rest.len > 0 && memchr(rest.data, '|', rest.len) != NULL;
    int rc = buf_put_u8(out, '\t');
    if (rc == 0) rc = buf_put(out, answer.data, n);
    if (rc == 0 && more)
        rc = buf_put_str(out, "(*WARNING: data might contain deliminator used by etcd-dump-logs)");
    if (rc == 0) rc = buf_put_u8(out, '\t');
    for (size_t i = 0; i < rest.len && rc == 0; i++)
        if (rest.data[i] != '|') rc = buf_put_u8(out, rest.data[i]);
    return rc;
}

static int put_decoded(struct offline__dump *d, struct bytes data, struct errmsg *em)
{
    if (d->o->decode == NULL) return 0;
    struct buf answer;
    buf_init(&answer, d->o->alloc, SIZE_MAX / 2);
    int rc = d->o->decode(d->o->decode_arg, data, &answer, em);
    /* The end of the answer's line is that of ours. */
    if (rc == 0 && answer.len > 0 && answer.data[answer.len - 1] == '\n') answer.len--;
    if (rc == 0) rc = decoded_text(buf_bytes(&answer), &d->line);
    buf_deinit(&answer);
    return rc;
}

static int show(struct offline__dump *d, const struct wal_view *v, const struct offline_entry *e,
                struct errmsg *em)
{
    int rc = d->o->json ? offline_record_json(v, &d->arena, &d->line) : entry_text(e, &d->line);
    if (rc == 0 && !d->o->json) rc = put_decoded(d, e->e.data, em);
    return rc < 0 ? rc : offline__dump_line(d);
}

struct listing {
    unsigned filters;
    uint64_t shown;
};

static int list_entry(struct listing *l, struct offline__dump *d, struct wal_view *v,
                      struct errmsg *em)
{
    struct pb_entry e;
    struct offline_entry entry;
    int rc = d->o->show_secrets ? 0 : offline_hide_secrets(v, &d->arena);
    if (rc == 0) rc = pb_entry_decode(v->data, &e);
    if (rc == 0) rc = offline_entry_open(&e, &d->arena, &entry);
    if (rc < 0 || (entry_bits(&entry) & l->filters) == 0) {
        arena_reset(&d->arena);
        return rc;
    }
    l->shown++;
    return show(d, v, &entry, em);
}

static int list_entries(struct listing *l, struct offline__dump *d, struct survey *s,
                        struct errmsg *em)
{
    struct pb_entry e;
    struct wal_view v;
    int rc = 0;
    wal_log_rewind(&s->reader, s->start.index);
    while (rc == 0 && (rc = wal_log_next(&s->reader, &e, &v, em)) == 0 && e.index < d->o->end_index)
        rc = list_entry(l, d, &v, em);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* ---- the head --------------------------------------------------------------------------------------- */

static uint64_t end_of(const struct offline__dump *d, const struct survey *s, uint64_t start)
{
    uint64_t end = d->o->end_index;
    if (end > last_of(s)) return last_of(s);
    return end > start + 1 ? end - 1 : start;
}

static void head_text(struct offline__dump *d, const struct survey *s, uint64_t start)
{
    uint64_t last = end_of(d, s, start);
    cli_printf(d->out,
               "WAL metadata:\nnodeID=%" PRIx64 " clusterID=%" PRIx64 " term=%" PRIu64
               " commitIndex=%" PRIu64 " vote=%" PRIx64 "\n",
               s->metadata.node_id, s->metadata.cluster_id, s->state.term, s->state.commit,
               s->state.vote);
    cli_printf(d->out, "WAL entries: %" PRIu64 "\n", last - start);
    if (last > start) cli_printf(d->out, "lastIndex=%" PRIu64 "\n", last);
    cli_printf(d->out, "%4s\t%10s\ttype\tdata%s\n", "term", "index",
               d->o->decode == NULL ? "" : "\tdecoder_status\tdecoded_data");
}

static int head_json(struct offline__dump *d, const struct survey *s, uint64_t start)
{
    uint64_t last = end_of(d, s, start);
    struct json_writer w = json_writer_of(&d->line, JSON_ESCAPE_VISIBLE);
    json_begin_object(&w, NULL);
    json_put_str(&w, "type", "log");
    json_put_hex(&w, "node_id", s->metadata.node_id);
    json_put_hex(&w, "cluster_id", s->metadata.cluster_id);
    json_put_uint(&w, "term", s->state.term);
    json_put_hex(&w, "vote", s->state.vote);
    json_put_uint(&w, "commit", s->state.commit);
    json_put_uint(&w, "start", start);
    json_put_uint(&w, "entries", last - start);
    json_put_uint(&w, "last_index", last);
    json_end_object(&w);
    return w.rc < 0 ? w.rc : offline__dump_line(d);
}

static int list(struct offline__dump *d, struct survey *s, struct errmsg *em)
{
    const uint64_t start = s->start.index;
    const char *types = d->o->entry_types == NULL ? OFFLINE_ENTRY_TYPES_DEFAULT : d->o->entry_types;
    struct listing l = {.filters = filters_parse(d, types)};
    int rc = 0;
    if (d->o->json) {
        rc = head_json(d, s, start);
    } else {
        head_text(d, s, start);
    }
    if (rc == 0) rc = list_entries(&l, d, s, em);
    if (rc < 0 || d->o->json) return rc;
    cli_put(d->out, "\nEntry types (");
    cli_put(d->out, types);
    cli_printf(d->out, ") count is : %" PRIu64 "\n", l.shown);
    return d->out->rc;
}

/* ---- where to start --------------------------------------------------------------------------------- */

static void print_ids(struct json_writer *w, const char *name, struct pb_ids ids)
{
    if (ids.count == 0) return;
    json_begin_array(w, name);
    for (size_t i = 0; i < ids.count; i++)
        json_put_uint(w, NULL, ids.data[i]);
    json_end_array(w);
}

static int print_snap(struct offline__dump *d, const struct snap *s)
{
    struct pb_conf_state cs;
    int rc = pb_conf_state_decode(s->conf, &d->arena, &cs);
    if (rc < 0) return rc;
    cli_printf(d->out, "Snapshot:\nterm=%" PRIu64 " index=%" PRIu64 " nodes=[", s->term, s->index);
    for (size_t i = 0; i < cs.voters.count; i++)
        cli_printf(d->out, "%s%" PRIx64, i == 0 ? "" : " ", cs.voters.data[i]);
    cli_put(d->out, "] confstate=");
    struct json_writer w = cli_json_begin(d->out);
    print_ids(&w, "voters", cs.voters);
    print_ids(&w, "learners", cs.learners);
    print_ids(&w, "voters_outgoing", cs.voters_outgoing);
    print_ids(&w, "learners_next", cs.learners_next);
    json_put_bool(&w, "auto_leave", cs.auto_leave);
    cli_json_end(d->out, &w);
    arena_reset(&d->arena);
    return 0;
}

/* The committed snapshot records; `v` is NULL if the WAL cannot be read, which the dump reports. */
struct records {
    struct wal_snapshot *v;
    size_t count;
};

/* A .snap file is written before its record, so a crash can leave one that no start uses. */
static bool is_recorded(const struct records *r, const struct snap *s)
{
    for (size_t i = 0; i < r->count; i++) {
        if (r->v[i].index == s->index && r->v[i].term == s->term) return true;
    }
    return r->v == NULL;
}

static int read_if_usable(const struct offline__dump *d, const struct records *records,
                          const char *name, struct snap *out, struct errmsg *em)
{
    const struct snap_opts so = {.disk = d->o->disk, .alloc = d->o->alloc};
    struct wal_path path;
    int rc = wal_fs_join(d->o->snap_dir, name, &path, em);
    if (rc == 0) rc = snap_read(&so, path.text, out, em);
    if (rc < 0) offline__dump_say(d, "Warning: skipped %s: %s", name, err_text(rc));
    if (rc < 0 || is_recorded(records, out)) return rc;
    offline__dump_say(d, "Warning: skipped %s: the WAL has no committed record of it", name);
    snap_deinit(out);
    return E_SNAP_NONE;
}

/* The newest one that a start could use. E_SNAP_NONE. */
static int newest_snap(const struct offline__dump *d, const struct snap_opts *so, struct snap *out,
                       struct errmsg *em)
{
    struct records records = {NULL, 0};
    struct snap_list l = {0};
    int rc = snap_list(so, d->o->snap_dir, &l, em);
    if (rc == E_NOENT) errmsg_set(em, "open %s: %s", d->o->snap_dir, err_text(rc));
    if (rc < 0) return rc;
    if (l.count > 0) rc = wal_snapshots(&d->wal, d->o->wal_dir, &records.v, &records.count, NULL);
    if (rc != E_NOMEM) rc = E_SNAP_NONE;
    for (size_t i = 0; i < l.count && rc != 0 && rc != E_NOMEM; i++)
        rc = read_if_usable(d, &records, l.names[i].text, out, em);
    wal_snapshots_free(&d->wal, records.v, records.count);
    snap_list_deinit(&l);
    return rc < 0 && rc != E_NOMEM ? E_SNAP_NONE : rc;
}

static int named_snap(const struct offline__dump *d, const struct snap_opts *so, struct snap *out,
                      struct errmsg *em)
{
    struct wal_path path;
    int rc = wal_fs_join(d->o->snap_dir, d->o->start_snap, &path, em);
    if (rc < 0) return rc;
    rc = snap_read(so, path.text, out, em);
    if (rc == E_NOENT) errmsg_set(em, "open %s: %s", path.text, err_text(rc));
    return rc;
}

static int find_start(struct offline__dump *d, struct wal_snapshot *start, struct errmsg *em)
{
    const struct snap_opts so = {.disk = d->o->disk, .alloc = d->o->alloc};
    struct snap s = SNAP_EMPTY;
    int rc = d->o->start_snap == NULL ? newest_snap(d, &so, &s, em) : named_snap(d, &so, &s, em);
    if (rc == 0) {
        *start = (struct wal_snapshot){s.index, s.term};
        if (!d->o->json) rc = print_snap(d, &s);
        snap_deinit(&s);
    } else if (rc == E_SNAP_NONE) {
        if (!d->o->json) cli_put(d->out, "Snapshot:\nempty\n");
        rc = 0;
    } else {
        errmsg_prefix(em, "Failed loading snapshot");
    }
    if (rc == 0 && !d->o->json) cli_put(d->out, "Start dumping log entries from snapshot.\n");
    return rc;
}

static uint64_t first_segment(const struct offline__dump *d)
{
    struct wal_reader *r = NULL;
    uint64_t first = 0;
    if (d->o->from_first && wal_reader_open_all(&d->wal, d->o->wal_dir, &r, NULL) == 0)
        first = wal_reader_segment(r, 0).first;
    wal_reader_close(r);
    return first;
}

static int dump_entries(struct offline__dump *d, struct errmsg *em)
{
    struct survey s = {.from_index = d->o->from_index};
    int rc = 0;
    if (d->o->from_index) {
        s.first_segment = first_segment(d);
        const uint64_t first = s.first_segment > d->o->start_index ? s.first_segment
                                                                   : d->o->start_index;
        if (!d->o->json)
            cli_printf(d->out, "Start dumping log entries from index %" PRIu64 ".\n", first);
        s.start.index = first > 0 ? first - 1 : 0;
    } else {
        rc = find_start(d, &s.start, em);
    }
    if (rc == 0) rc = survey(&s, d, em);
    if (rc == 0) rc = list(d, &s, em);
    if (rc == 0 && s.cut_short.text[0] != '\0') {
        errmsg_set(em, "Failed reading all WAL: %s; later segments are not shown",
                   s.cut_short.text);
        rc = E_CORRUPT;
    }
    wal_log_close(&s.reader);
    return rc;
}

int offline_wal_dump(const struct offline_wal_dump *o, struct cli_out *out, struct errmsg *em)
{
    struct offline__dump d = {.o = o, .wal = {.disk = o->disk, .alloc = o->alloc}, .out = out};
    ASSERT(o->wal_dir != NULL);
    arena_init(&d.arena, o->alloc, SIZE_MAX / 2);
    buf_init(&d.line, o->alloc, SIZE_MAX / 2);
    int rc = o->raw ? offline__dump_raw(&d, em) : dump_entries(&d, em);
    arena_deinit(&d.arena);
    buf_deinit(&d.line);
    return rc == E_CLOSED ? 0 : rc;
}
