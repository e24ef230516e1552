/* All records of a log as they lie in the files. A crc that does not fit is told once a file, and reading goes on. */
#include <inttypes.h>

#include "base/err.h"
#include "offline/wal_message.h"
#include "offline/wal_record.h"
#include "offline/wal_secrets.h"
#include "tool/wal_dump_int.h"
#include "wal/wal_fs.h"

/* `name:N `, nothing for zero, as Go's text form of a message that leaves zeros out. */
static int put_field(struct buf *out, const char *name, uint64_t v)
{
    return v == 0 ? 0 : buf_printf(out, "%s:%" PRIu64 " ", name, v);
}

static int metadata_text(const struct wal_view *v, struct buf *out)
{
    struct pb_metadata m;
    int rc = pb_metadata_decode(v->data, &m);
    if (rc == 0)
        rc = buf_printf(out, "Metadata: NodeID:%" PRIu64 " ClusterID:%" PRIu64 " ", m.node_id,
                        m.cluster_id);
    return rc;
}

static int put_ids(struct buf *out, const char *name, struct pb_ids ids)
{
    int rc = 0;
    for (size_t i = 0; i < ids.count && rc == 0; i++)
        rc = buf_printf(out, "%s:%" PRIu64 " ", name, ids.data[i]);
    return rc;
}

static int conf_text(const struct pb_conf_state *cs, struct buf *out)
{
    int rc = buf_put_str(out, "conf_state:<");
    if (rc == 0) rc = put_ids(out, "voters", cs->voters);
    if (rc == 0) rc = put_ids(out, "learners", cs->learners);
    if (rc == 0) rc = put_ids(out, "voters_outgoing", cs->voters_outgoing);
    if (rc == 0) rc = put_ids(out, "learners_next", cs->learners_next);
    if (rc == 0 && cs->auto_leave) rc = buf_put_str(out, "auto_leave:true ");
    return rc < 0 ? rc : buf_put_str(out, "> ");
}

static int snapshot_text(struct offline__dump *d, const struct wal_view *v, bool *below)
{
    struct pb_wal_snapshot s;
    int rc = pb_wal_snapshot_decode(v->data, &d->arena, &s);
    if (rc < 0) return rc;
    *below = s.index < d->o->start_index;
    rc = buf_put_str(&d->line, "Snapshot: ");
    if (rc == 0) rc = put_field(&d->line, "index", s.index);
    if (rc == 0) rc = put_field(&d->line, "term", s.term);
    return rc == 0 && s.has_conf_state ? conf_text(&s.conf_state, &d->line) : rc;
}

static int state_text(struct offline__dump *d, const struct wal_view *v, bool *below)
{
    struct pb_hard_state s;
    int rc = pb_hard_state_decode(v->data, &s);
    if (rc < 0) return rc;
    *below = s.commit < d->o->start_index;
    rc = buf_put_str(&d->line, "HardState: ");
    if (rc == 0) rc = put_field(&d->line, "term", s.term);
    if (rc == 0) rc = put_field(&d->line, "vote", s.vote);
    return rc < 0 ? rc : put_field(&d->line, "commit", s.commit);
}

static const char *entry_type(int32_t type)
{
    if (type == PB_ENTRY_NORMAL) return "";
    if (type == PB_ENTRY_CONF_CHANGE) return "Type:EntryConfChange ";
    if (type == PB_ENTRY_CONF_CHANGE_V2) return "Type:EntryConfChangeV2 ";
    return "Type:? ";
}

static int entry_text(struct offline__dump *d, const struct wal_view *v, bool *below)
{
    struct pb_entry e;
    int rc = pb_entry_decode(v->data, &e);
    if (rc < 0) return rc;
    *below = e.index < d->o->start_index;
    rc = buf_printf(&d->line, "Entry: Term:%" PRIu64 " Index:%" PRIu64 " %s", e.term, e.index,
                    entry_type(e.type));
    if (rc < 0 || e.data.len == 0) return rc;
    rc = buf_put_str(&d->line, "Data:");
    if (rc == 0) rc = offline_put_octal(&d->line, e.data);
    return rc < 0 ? rc : buf_put_u8(&d->line, ' ');
}

/* One record into d->line. `*below`: it lies below the start. */
static int record_text(struct offline__dump *d, const struct wal_view *v, bool *below)
{
    switch (v->type) {
    case WAL_METADATA: return metadata_text(v, &d->line);
    case WAL_CRC: return buf_printf(&d->line, "CRC: %u", (unsigned)v->crc);
    case WAL_ENTRY: return entry_text(d, v, below);
    case WAL_STATE: return state_text(d, v, below);
    case WAL_SNAPSHOT: return snapshot_text(d, v, below);
    }
    offline__dump_say(d, "Unexpected WAL log type: %" PRId64, v->type);
    *below = true;
    return 0;
}

static uint64_t index_of(const struct wal_view *v, struct arena *arena)
{
    struct pb_entry e;
    struct pb_hard_state s;
    struct pb_wal_snapshot snap;
    if (v->type == WAL_ENTRY && pb_entry_decode(v->data, &e) == 0) return e.index;
    if (v->type == WAL_STATE && pb_hard_state_decode(v->data, &s) == 0) return s.commit;
    if (v->type == WAL_SNAPSHOT && pb_wal_snapshot_decode(v->data, arena, &snap) == 0)
        return snap.index;
    return UINT64_MAX;
}

static int show(struct offline__dump *d, const struct wal_view *v, struct errmsg *em)
{
    bool below = false;
    int rc = 0;
    if (!d->o->json) {
        rc = record_text(d, v, &below);
    } else {
        below = index_of(v, &d->arena) < d->o->start_index;
        if (!below) rc = offline_record_json(v, &d->arena, &d->line);
    }
    if (rc == E_PROTO)
        errmsg_set(em, "record does not parse: in file '%s' at position: %" PRIu64, v->segment,
                   v->offset);
    if (rc < 0 || !below) return rc < 0 ? rc : offline__dump_line(d);
    buf_reset(&d->line);
    arena_reset(&d->arena);
    return 0;
}

/* Goes on behind a record whose crc does not fit. */
static int next(struct offline__dump *d, struct wal_reader *r, struct wal_view *v, bool *told,
                struct errmsg *em)
{
    int rc = wal_reader_next(r, v, em);
    if (rc == E_WAL_CRC) {
        if (!*told)
            offline__dump_say(d, "Error: Reading entry failed with CRC error: %s", em->text);
        *told = true;
        rc = 0;
    }
    if (rc == 0 && v->type == WAL_CRC) *told = false;
    return rc;
}

/* What stands at the end; `torn`: why it is no clean one. */
static void tell_end(struct offline__dump *d, const char *torn)
{
    if (d->o->json) {
        if (torn != NULL) offline__dump_say(d, "Error: Reading failed: %s", torn);
    } else if (torn == NULL) {
        cli_put(d->out, "EOF: All entries were processed.\n");
    } else {
        cli_put(d->out, "ErrUnexpectedEOF: The last record might be corrupted, error: ");
        cli_put(d->out, torn);
        cli_put(d->out, ".\n");
    }
}

static int records(struct offline__dump *d, struct wal_reader *r, struct errmsg *em)
{
    struct wal_view v;
    bool told = false;
    int rc;
    while ((rc = next(d, r, &v, &told, em)) == 0) {
        if (!d->o->show_secrets) rc = offline_hide_secrets(&v, &d->arena);
        if (rc == 0) rc = show(d, &v, em);
        if (rc < 0) return rc;
    }
    if (rc == E_NOTFOUND || rc == E_EOF) {
        tell_end(d, rc == E_EOF ? em->text : NULL);
        return 0;
    }
    if (!d->o->as_upstream) return rc;
    offline__dump_say(d, "Error: Reading failed: %s", em->text);
    return 0;
}

static int warn_others(struct offline__dump *d, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(d->o->disk, d->o->alloc, d->o->wal_dir, &names, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < names.count; i++)
        if (!wal_fs_has_suffix(names.v[i], ".wal"))
            offline__dump_say(d, "Warning: Ignoring not .wal file: %s", names.v[i]);
    wal_fs_names_deinit(&names);
    return 0;
}

int offline__dump_raw(struct offline__dump *d, struct errmsg *em)
{
    struct wal_reader *r = NULL;
    struct errmsg why = {""};
    int rc = warn_others(d, &why);
    if (rc == 0) rc = wal_reader_open_all(&d->wal, d->o->wal_dir, &r, &why);
    if (rc < 0) {
        errmsg_set(em, "Error: Failed to read directory '%s' error:%s", d->o->wal_dir, why.text);
        return rc;
    }
    rc = records(d, r, &why);
    if (rc < 0) errmsg_set(em, "%s", why.text[0] == '\0' ? err_text(rc) : why.text);
    wal_reader_close(r);
    return rc;
}
