/* The checkpoint file of make-mirror: one line of JSON with the revision, and with the clusters and
 * prefixes that it is valid for.
 *
 * It is also written before the first copy. A restart then finishes the copy at the same revision,
 * and so sees the deletions that came after it.
 *
 * FILE.lineage has the lineages of the source and the destination, in hexadecimal, and in a second
 * line the last event (follow/mark.h). It is a file of its own because 0.8.0 rejects a
 * checkpoint with an unknown member. Both files follow base/small_file.h. */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "base/small_file.h"
#include "base/text.h"
#include "mirror.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { FILE_BYTES_MAX = 1024 * 1024, DIGITS = 16 };

static int encode(const struct mirror *m, struct buf *out)
{
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    json_put_int(&w, "revision", m->revision);
    json_put_bool(&w, "copying", m->copying);
    json_put_hex(&w, "cluster_id", m->source_id);
    json_put_hex(&w, "dest_cluster_id", m->dest_id);
    json_put_base64(&w, "prefix_b64", m->v->prefix);
    json_put_base64(&w, "dest_prefix_b64", m->rules.prefix);
    json_end_object(&w);
    json_end_line(&w);
    return w.rc;
}

struct lineage_path {
    char text[PATH_MAX + 1]; /* a name that is truncated is still too long */
};

static struct lineage_path lineage_path(const struct mirror *m)
{
    struct lineage_path path;
    (void)snprintf(path.text, sizeof path.text, "%s.lineage", cli_text(m->v->checkpoint_file));
    return path;
}

static int write_lineages(struct mirror *m)
{
    const struct mirror_lineages *l = &m->lineages;
    struct buf text;
    buf_init(&text, &os_heap, FILE_BYTES_MAX);
    int rc = buf_printf(&text, "%016" PRIx64 " %016" PRIx64 "\n", l->source, l->dest);
    if (rc == 0) rc = follow_mark_put(&text, &m->mark);
    if (rc == 0)
        rc = file_write_atomic(os_disk(), lineage_path(m).text, buf_bytes(&text), 0600, m->em);
    buf_deinit(&text);
    if (rc == 0) m->saved_lineages = *l;
    if (rc == 0) m->mark_is_unsaved = false;
    return rc;
}

int mirror_save_lineages(struct mirror *m)
{
    const struct mirror_lineages *l = &m->lineages;
    if (m->v->checkpoint_file.len == 0) return 0;
    if (l->source == m->saved_lineages.source && l->dest == m->saved_lineages.dest) return 0;
    return write_lineages(m);
}

/* A lineage that is absent or damaged stays unknown. A file that has outlasted its checkpoint does
 * not count, and the next save replaces it. */
static int load_lineages(struct mirror *m, struct buf *text)
{
    struct mirror_lineages *l = &m->saved_lineages;
    buf_reset(text);
    if (file_read_all(os_disk(), lineage_path(m).text, text, NULL) < 0) return 0;
    const int rc = small_file_check(buf_bytes(text), lineage_path(m).text, m->em);
    if (rc < 0 || text->len <= 2 * DIGITS) return rc;
    (void)text_parse_uint(bytes_of(text->data, DIGITS), 16, &l->source, NULL);
    (void)text_parse_uint(bytes_of(text->data + DIGITS + 1, DIGITS), 16, &l->dest, NULL);
    if (m->saved == 0) return 0;
    m->lineages = *l;
    follow_mark_get(buf_bytes(text), &m->mark);
    return 0;
}

int mirror_save(struct mirror *m)
{
    struct buf text;
    if (m->v->checkpoint_file.len == 0) return 0;
    buf_init(&text, &os_heap, FILE_BYTES_MAX);
    int rc = encode(m, &text);
    if (rc == 0)
        rc = file_write_atomic(os_disk(), cli_text(m->v->checkpoint_file), buf_bytes(&text), 0600,
                               m->em);
    buf_deinit(&text);
    if (rc == 0) m->saved = m->revision;
    if (rc < 0) return rc;
    return m->mark_is_unsaved ? write_lineages(m) : mirror_save_lineages(m);
}

/* The members from CLUSTER on are strings, and identify the mirror. */
enum { REVISION, COPYING, CLUSTER, DEST_CLUSTER, PREFIX, DEST_PREFIX, MEMBERS };

/* Fills `arg`, which has a token for each of MEMBERS. */
static void read_member(void *arg, struct bytes key, const struct json_token *value)
{
    static const char *const NAMES[MEMBERS] = {"revision",        "copying",    "cluster_id",
                                               "dest_cluster_id", "prefix_b64", "dest_prefix_b64"};
    struct json_token *out = arg;
    for (size_t i = 0; i < MEMBERS; i++) {
        if (bytes_eq(key, bytes_str(NAMES[i]))) out[i] = *value;
    }
}

static bool decode_position(struct mirror *m, const struct json_token t[MEMBERS])
{
    uint64_t revision = 0;
    if (t[REVISION].kind != JSON_NUMBER || t[COPYING].kind != JSON_BOOL) return false;
    if (json_uint(&t[REVISION], &revision) < 0 || revision == 0 || revision >= INT64_MAX)
        return false;
    m->revision = m->saved = (int64_t)revision;
    m->copying = t[COPYING].truth;
    return true;
}

/* Returns whether the members `t` identify the same mirror as the checkpoint `own`. */
static bool is_same_mirror(const struct json_token t[MEMBERS], struct bytes own)
{
    struct json_token wanted[MEMBERS] = {0};
    bool same = small_file_members(own, "", read_member, wanted, NULL) == 0;
    for (size_t i = CLUSTER; i < MEMBERS; i++)
        same = same && t[i].kind == JSON_STRING && bytes_eq(t[i].text, wanted[i].text);
    return same;
}

static int decode(struct mirror *m, struct bytes text)
{
    const char *cause = NULL;
    struct json_token t[MEMBERS] = {0};
    struct buf own;
    int rc =
        small_file_members(text_trim(text), cli_text(m->v->checkpoint_file), read_member, t, m->em);
    if (rc == E_UNSUPPORTED) return rc;
    const bool parsed = rc == 0 && decode_position(m, t);
    buf_init(&own, &os_heap, FILE_BYTES_MAX);
    rc = encode(m, &own);
    if (!parsed) {
        cause = "is not a checkpoint of make-mirror";
    } else if (rc == 0 && !is_same_mirror(t, buf_bytes(&own))) {
        cause = "is the checkpoint of other clusters or prefixes";
    }
    buf_deinit(&own);
    if (cause == NULL) return rc;
    return CLI_INVALID(m->em, "%s %s; name another file", cli_text(m->v->checkpoint_file), cause);
}

int mirror_load(struct mirror *m)
{
    struct errmsg why = {""};
    struct buf text;
    if (m->v->checkpoint_file.len == 0) return 0;
    buf_init(&text, &os_heap, FILE_BYTES_MAX);
    int rc = file_read_all(os_disk(), cli_text(m->v->checkpoint_file), &text, &why);
    if (rc < 0 && rc != E_NOENT) *m->em = why;
    if (rc == 0) rc = decode(m, buf_bytes(&text));
    if (rc == 0 || rc == E_NOENT) rc = load_lineages(m, &text);
    buf_deinit(&text);
    return rc;
}
