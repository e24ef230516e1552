/* Writing and reading restore.json; see receipt.h. */
#include "backup/receipt.h"

#include "base/err.h"
#include "base/json_write.h"
#include "base/small_file.h"
#include "base/text.h"

int backup_receipt_put(const struct backup_receipt *r, struct buf *out)
{
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    json_put_hex(&w, "cluster_id", r->cluster_id);
    json_put_uint(&w, "revision", r->revision);
    json_put_uint(&w, "voters", r->voters);
    json_end_object(&w);
    json_end_line(&w);
    return w.rc;
}

static void read_member(void *arg, struct bytes key, const struct json_token *value)
{
    struct backup_receipt *r = arg;
    if (bytes_eq(key, bytes_str("revision"))) (void)json_uint(value, &r->revision);
    if (bytes_eq(key, bytes_str("voters"))) (void)json_uint(value, &r->voters);
    if (bytes_eq(key, bytes_str("cluster_id")) && value->kind == JSON_STRING)
        (void)text_parse_uint(value->text, 16, &r->cluster_id, NULL);
}

int backup_receipt_parse(struct bytes json, const char *path, struct backup_receipt *out,
                         struct errmsg *em)
{
    struct backup_receipt r = {0, 0, 0};
    const int rc = small_file_members(json, path, read_member, &r, em);
    if (rc == E_UNSUPPORTED) return rc;
    if (rc < 0 || r.cluster_id == 0 || r.revision == 0 || r.voters == 0) {
        errmsg_set(em, "%s is not a valid " BACKUP_RECEIPT_NAME, path);
        return E_CORRUPT;
    }
    *out = r;
    return 0;
}
