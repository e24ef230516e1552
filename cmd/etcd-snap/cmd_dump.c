/* dump: what a snapshot says of itself, of its members and of its conf state. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/text.h"
#include "offline/db_status.h"
#include "offline/dir/current.h"
#include "offline/wal_record.h"
#include "os/disk.h"
#include "os/heap.h"
#include "snap.h"
#include "snap/datadir.h"

enum { LINES_MAX = 32, LINE_BYTES_MAX = 128, MEMBER_COLUMNS = 5 };

/* One figure: as text, and quoted in JSON or not. */
struct line {
    const char *name;  /* in JSON */
    const char *field; /* elsewhere */
    char text[LINE_BYTES_MAX];
    bool number;
};

/* What is shown of a file of either kind. */
struct dump {
    struct snap_tool *t;
    const char *file;
    struct line lines[LINES_MAX];
    size_t line_count;
    struct bytes conf_json; /* empty: there is none */
    struct membership *members;
    bool null;
};

/* ---- figures ---------------------------------------------------------------------------------------- */

static struct line *add(struct dump *d, const char *name, const char *field, bool number)
{
    struct line *l = &d->lines[d->line_count++];
    *l = (struct line){.name = name, .field = field, .number = number};
    return l;
}

static void add_number(struct dump *d, const char *name, const char *field, int64_t v)
{
    struct line *l = add(d, name, field, true);
    (void)snprintf(l->text, sizeof l->text, "%" PRId64, v);
}

static void add_u64(struct dump *d, const char *name, const char *field, uint64_t v)
{
    struct line *l = add(d, name, field, true);
    (void)snprintf(l->text, sizeof l->text, "%" PRIu64, v);
}

static void add_text(struct dump *d, const char *name, const char *field, struct bytes v)
{
    struct line *l = add(d, name, field, false);
    (void)snprintf(l->text, sizeof l->text, "%.*s", (int)(v.len < LINE_BYTES_MAX ? v.len : 0),
                   v.len == 0 ? "" : (const char *)v.data);
}

/* ---- printing --------------------------------------------------------------------------------------- */

static void end_line(const struct dump *d)
{
    cli_put_bytes(&d->t->out, d->null ? bytes_of("", 1) : bytes_str("\n"));
}

static void put_urls(struct cli_out *o, const struct bytes *urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        cli_put(o, i == 0 ? "" : ",");
        cli_put_visible(o, urls[i]);
    }
}

static void json_urls(struct json_writer *w, const char *name, const struct bytes *urls,
                      size_t count)
{
    json_begin_array(w, name);
    for (size_t i = 0; i < count; i++)
        json_put_text(w, NULL, urls[i]);
    json_end_array(w);
}

static void json_member(struct json_writer *w, const struct member *m)
{
    json_begin_object(w, NULL);
    json_put_hex(w, "id", m->id);
    json_put_text(w, "name", m->name);
    json_urls(w, "peer_urls", m->peer_urls, m->peer_url_count);
    json_urls(w, "client_urls", m->client_urls, m->client_url_count);
    json_put_bool(w, "learner", m->is_learner);
    json_end_object(w);
}

static void print_json(const struct dump *d)
{
    struct json_writer w = cli_json_begin(&d->t->out);
    json_put_str(&w, "file", d->file);
    for (size_t i = 0; i < d->line_count; i++) {
        const struct line *l = &d->lines[i];
        (l->number ? json_put_raw : json_put_text)(&w, l->name, bytes_str(l->text));
    }
    json_put_raw(&w, "conf_state", d->conf_json.len == 0 ? bytes_str("null") : d->conf_json);
    json_begin_array(&w, "members");
    for (size_t i = 0; i < membership_count(d->members); i++)
        json_member(&w, membership_at(d->members, i));
    json_end_array(&w);
    json_begin_array(&w, "removed");
    for (size_t i = 0; i < membership_removed_count(d->members); i++)
        json_put_hex(&w, NULL, membership_removed_at(d->members, i));
    json_end_array(&w);
    json_end_object(&w);
    cli_json_done(&d->t->out, &w);
    end_line(d);
}

/* `quoted`: as format fields has it. */
static void put_label(const struct dump *d, const char *label, bool quoted)
{
    cli_printf(&d->t->out, quoted ? "\"%s\" : " : "%s: ", label);
}

static void put_text(const struct dump *d, const char *label, bool quoted, struct bytes text)
{
    put_label(d, label, quoted);
    if (quoted) {
        cli_put_json(&d->t->out, text);
    } else {
        cli_put_visible(&d->t->out, text);
    }
    end_line(d);
}

static void print_member(const struct dump *d, const struct member *m, bool quoted)
{
    struct cli_out *o = &d->t->out;
    put_label(d, "Member", quoted);
    if (quoted) cli_put(o, "\"");
    cli_printf(o, "%" PRIx64 ", ", m->id);
    cli_put_visible(o, m->name);
    cli_put(o, ", ");
    put_urls(o, m->peer_urls, m->peer_url_count);
    cli_put(o, ", ");
    put_urls(o, m->client_urls, m->client_url_count);
    cli_put(o, m->is_learner ? ", true" : ", false");
    if (quoted) cli_put(o, "\"");
    end_line(d);
}

static void print_lines(const struct dump *d, bool quoted)
{
    put_text(d, "File", quoted, bytes_str(d->file));
    for (size_t i = 0; i < d->line_count; i++) {
        const struct line *l = &d->lines[i];
        if (!l->number) {
            put_text(d, l->field, quoted, bytes_str(l->text));
            continue;
        }
        put_label(d, l->field, quoted);
        cli_put(&d->t->out, l->text);
        end_line(d);
    }
    if (d->conf_json.len > 0) {
        put_label(d, "ConfState", quoted);
        cli_put_visible(&d->t->out, d->conf_json);
        end_line(d);
    }
    for (size_t i = 0; i < membership_count(d->members); i++)
        print_member(d, membership_at(d->members, i), quoted);
    for (size_t i = 0; i < membership_removed_count(d->members); i++) {
        char id[MEMBER_ID_TEXT_BYTES];
        (void)member_id_text(membership_removed_at(d->members, i), id);
        put_text(d, "Removed", quoted, bytes_str(id));
    }
}

/* A cell of a table, whose text lives in the tool's arena. */
static struct bytes cell(const struct dump *d, const struct bytes *urls, size_t count)
{
    struct alloc a = arena_alloc(&d->t->arena);
    struct cli_out text;
    cli_out_init(&text, &a, -1);
    put_urls(&text, urls, count);
    return buf_bytes(&text.buf);
}

static int print_table(const struct dump *d)
{
    static const char *const LINE_HEADINGS[] = {"FIELD", "VALUE"};
    static const char *const HEADINGS[] = {"ID", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER"};
    struct bytes cells[2 * LINES_MAX];
    for (size_t i = 0; i < d->line_count; i++) {
        cells[2 * i] = bytes_str(d->lines[i].field);
        cells[2 * i + 1] = bytes_str(d->lines[i].text);
    }
    cli_print_table(&d->t->out, LINE_HEADINGS, 2, cells, d->line_count);
    size_t count = membership_count(d->members);
    struct bytes *rows = arena_zero(&d->t->arena, (count * MEMBER_COLUMNS + 1) * sizeof *rows);
    if (rows == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++) {
        const struct member *m = membership_at(d->members, i);
        struct bytes *row = rows + i * MEMBER_COLUMNS;
        char id[MEMBER_ID_TEXT_BYTES];
        (void)member_id_text(m->id, id);
        row[0] = arena_copy(&d->t->arena, bytes_str(id));
        row[1] = m->name;
        row[2] = cell(d, m->peer_urls, m->peer_url_count);
        row[3] = cell(d, m->client_urls, m->client_url_count);
        row[4] = bytes_str(m->is_learner ? "true" : "false");
    }
    if (count > 0) cli_print_table(&d->t->out, HEADINGS, MEMBER_COLUMNS, rows, count);
    return 0;
}

static int print(const struct dump *d, enum cli_format format)
{
    switch (format) {
    case CLI_SIMPLE:
    case CLI_PROTOBUF: print_lines(d, false); break;
    case CLI_FIELDS: print_lines(d, true); break;
    case CLI_JSON:
    case CLI_JSONL: print_json(d); break;
    case CLI_TABLE: return print_table(d);
    }
    return d->t->out.rc;
}

/* ---- a .snap file ----------------------------------------------------------------------------------- */

static int dump_snap(struct dump *d, const char *path, enum cli_format format, struct errmsg *em)
{
    struct offline_snap s;
    struct buf conf;
    int rc = offline_snap_read(os_disk(), &os_heap, path, &s, em);
    if (rc < 0) return rc;
    buf_init(&conf, &os_heap, SIZE_MAX / 2);
    rc = offline_put_json_conf(&conf, &s.conf);
    d->conf_json = buf_bytes(&conf);
    d->members = s.members;
    add_text(d, "kind", "Kind", bytes_str("snap"));
    add_u64(d, "term", "Term", s.file.term);
    add_u64(d, "index", "Index", s.file.index);
    add_text(d, "cluster_version", "ClusterVersion", membership_version(s.members));
    add_u64(d, "file_bytes", "FileBytes", s.file.file.len);
    add_u64(d, "data_bytes", "DataBytes", s.file.data.len);
    if (rc == 0) rc = print(d, format);
    buf_deinit(&conf);
    offline_snap_deinit(&s);
    return rc;
}

/* ---- a store ---------------------------------------------------------------------------------------- */

static void add_store(struct dump *d, const struct offline_db_info *info,
                      const struct offline_status *s)
{
    static const char *const FIELDS[TABLE_COUNT] = {
        "AlarmRows", "AuthRows",  "AuthRolesRows", "AuthUsersRows",      "ClusterRows",
        "KeyRows",   "LeaseRows", "MembersRows",   "MembersRemovedRows", "MetaRows"};
    static const char *const NAMES[TABLE_COUNT] = {
        "alarm_rows", "auth_rows",  "auth_roles_rows", "auth_users_rows",      "cluster_rows",
        "key_rows",   "lease_rows", "members_rows",    "members_removed_rows", "meta_rows"};
    add_text(d, "kind", "Kind", bytes_str(info->kind == OFFLINE_LMDB ? "lmdb" : "bbolt"));
    add_u64(d, "term", "Term", s->term);
    add_u64(d, "index", "Index", s->consistent_index);
    add_number(d, "revision", "Revision", s->revision);
    add_number(d, "compact_revision", "CompactRevision", s->compact_revision);
    add_u64(d, "keys", "Keys", s->total_keys);
    add_u64(d, "hash", "Hash", s->hash);
    add_text(d, "cluster_version", "ClusterVersion", membership_version(d->members));
    add_text(d, "storage_version", "StorageVersion", bytes_str(s->version));
    add_u64(d, "page_bytes", "PageBytes", info->page_bytes);
    add_u64(d, "total_bytes", "TotalBytes", info->total_bytes);
    add_u64(d, "file_bytes", "FileBytes", info->file_bytes);
    add_text(d, "trailer", "Trailer", bytes_str(info->has_trailer ? "sha256" : "none"));
    for (size_t i = 0; i < TABLE_COUNT; i++)
        add_u64(d, NAMES[i], FIELDS[i], s->row_count[i]);
}

static int read_tables(struct dump *d, struct offline_db *db, struct buf *conf, struct errmsg *em)
{
    const struct backend *be = offline_db_face(db);
    struct backend_read *r;
    struct bytes value;
    int rc = be->read_begin(be->arg, &r, em);
    if (rc < 0) return rc;
    rc = be->get(r, TABLE_META, bytes_str("confState"), &value);
    if (rc == 0) rc = buf_put_bytes(conf, value);
    if (rc == 0 || rc == E_NOTFOUND) rc = membership_load(&os_heap, be, r, &d->members, em);
    be->read_end(r);
    return rc;
}

static int dump_db(struct dump *d, const char *path, enum cli_format format, struct errmsg *em)
{
    struct offline_db *db;
    struct offline_status status;
    struct buf conf;
    d->t->tool.opts.keeps_kind = true;
    d->t->tool.opts.lists_members = true;
    int rc = offline_db_open_current(&d->t->tool.opts, path, &db, em);
    if (rc < 0) return rc;
    buf_init(&conf, &os_heap, SIZE_MAX / 2);
    rc = offline_db_status(db, &status, em);
    cli_bar_end(&d->t->bar);
    if (rc == 0) rc = read_tables(d, db, &conf, em);
    rc = offline_db_outcome(db, rc, em);
    if (rc == 0) {
        d->conf_json = buf_bytes(&conf);
        add_store(d, offline_db_info(db), &status);
        rc = print(d, format);
    }
    membership_unref(d->members);
    buf_deinit(&conf);
    offline_db_close(db);
    return rc;
}

/* ---- the command ------------------------------------------------------------------------------------ */

static int dump_file(struct snap_tool *t, struct bytes file, bool null, enum cli_format format,
                     struct errmsg *em)
{
    struct dump d = {.t = t, .file = cli_text(file), .null = null};
    bool is_snap = false;
    struct disk_stat st;
    const char *path;
    if (snap_path_of(t, file, &path, em) != CLI_OK) return E_IO;
    int rc = snap_is_snap_file(path, &is_snap, em);
    if (rc < 0) return rc;
    rc = is_snap ? dump_snap(&d, path, format, em) : dump_db(&d, path, format, em);
    /* The file as it was given is said by the caller. */
    if (rc < 0 && os_disk()->stat(os_disk()->arg, path, &st) == 0 && !st.is_dir) {
        struct errmsg why = *em;
        errmsg_set(em, "%s", snap_words(path, why.text));
    }
    return rc;
}

static bool is_corrupt(int rc)
{
    return rc == E_CORRUPT || rc == E_FILE_TYPE || rc == E_SNAP_CRC || rc == E_SNAP_EMPTY ||
           rc == E_EOF;
}

int snap_dump_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct snap_tool *t = arg;
    const struct snap_null_values *v = call->values;
    enum cli_format format;
    snap_begin(t, call);
    offline_use_source(&t->tool, &v->source);
    if (call->args.count == 0)
        return cli_fail(em, CLI_BAD_ARGS, "dump needs at least one argument, a file");
    int status = offline_format(&t->tool, CLI_ROW_FORMATS, &format, em);
    int rc = 0;
    for (size_t i = 0; i < call->args.count && status == CLI_OK && rc == 0; i++) {
        rc = dump_file(t, call->args.items[i], v->null, format, em);
        if (rc < 0 && rc != E_CLOSED) {
            if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
            errmsg_prefix(em, "%s", cli_text(call->args.items[i]));
        }
    }
    if (status != CLI_OK || rc == 0 || rc == E_CLOSED) return status;
    return is_corrupt(rc) ? SNAP_EXIT_CORRUPT : SNAP_EXIT_TROUBLE;
}
