/* Writing and reading restore.json; see receipt.h. */
#include "backup/receipt.h"

#include "base/err.h"
#include "base/json.h"
#include "base/json_write.h"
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

int backup_receipt_parse(struct bytes json, struct backup_receipt *out)
{
    struct backup_receipt r = {0, 0, 0};
    struct json_reader reader;
    struct json_token key;
    struct json_token value;
    json_init(&reader, json);
    if (json_next(&reader, &key) < 0 || key.kind != JSON_OBJECT) return E_CORRUPT;
    int rc = 0;
    while ((rc = json_next(&reader, &key)) == 0 && key.kind == JSON_KEY) {
        if (json_next(&reader, &value) < 0 || json_skip(&reader, &value) < 0) return E_CORRUPT;
        if (json_key_is(&key, "revision")) (void)json_uint(&value, &r.revision);
        if (json_key_is(&key, "voters")) (void)json_uint(&value, &r.voters);
        if (bytes_eq(key.text, bytes_str("cluster_id")) && value.kind == JSON_STRING)
            (void)text_parse_uint(value.text, 16, &r.cluster_id, NULL);
    }
    if (rc < 0 || r.cluster_id == 0 || r.revision == 0 || r.voters == 0) return E_CORRUPT;
    *out = r;
    return 0;
}
