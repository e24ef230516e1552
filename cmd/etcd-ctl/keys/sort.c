/* A record of the sort is the key, with 0x01 after each NUL; two NULs; and a struct tail. So
 * records sort as their keys do. Values stay outside, since a merge holds a record of each run. */
#include "sort.h"

#include <unistd.h>

#include "../input.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { VALUES_BYTES = 4 * INPUT_MIB /* that are kept in memory */, END_BYTES = 2 };

struct tail {
    uint8_t rank[8]; /* big-endian; the lowest of a key counts */
    uint64_t value_at, value_bytes;
    int64_t create_revision, mod_revision, version, lease;
};

struct offline_opts key_sort_opts(void)
{
    return (struct offline_opts){
        .disk = os_disk(), .alloc = &os_heap, .temp_dir = file_temp_dir("/tmp")};
}

void key_sort_init(struct key_sort *s)
{
    *s = (struct key_sort){.opts = key_sort_opts(), .fd = -1};
    buf_init(&s->values, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&s->value, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&s->record, &os_heap, OFFLINE_SORT_RECORD_BYTES_MAX);
    buf_init(&s->key, &os_heap, OFFLINE_SORT_RECORD_BYTES_MAX);
}

void key_sort_deinit(struct key_sort *s)
{
    offline_sort_free(s->records);
    if (s->fd >= 0) (void)close(s->fd);
    buf_deinit(&s->values);
    buf_deinit(&s->value);
    buf_deinit(&s->record);
    buf_deinit(&s->key);
    *s = (struct key_sort){.fd = -1};
}

static int explain(const struct key_sort *s, int rc, struct errmsg *em)
{
    if (rc < 0)
        errmsg_set(em, "cannot sort the keys in %s (TMPDIR): %s", s->opts.temp_dir, err_text(rc));
    return rc;
}

static int keep_value(struct key_sort *s, struct bytes value)
{
    int rc = 0;
    if (s->values.len > 0 && s->values.len + value.len > VALUES_BYTES) {
        if (s->fd < 0) rc = file_open_nameless(s->opts.temp_dir, &s->fd, NULL);
        if (rc == 0) rc = file_write_fd(s->fd, buf_bytes(&s->values));
        s->file_bytes += s->values.len;
        buf_reset(&s->values);
    }
    return rc < 0 ? rc : buf_put_bytes(&s->values, value);
}

static int encode(struct buf *record, struct bytes key, const struct tail *tail)
{
    buf_reset(record);
    int rc = buf_reserve(record, 2 * key.len);
    for (size_t i = 0; i < key.len && rc == 0; i++) {
        record->data[record->len++] = key.data[i];
        if (key.data[i] == 0) record->data[record->len++] = 1;
    }
    if (rc == 0) rc = buf_put(record, "\0", END_BYTES);
    return rc < 0 ? rc : buf_put(record, tail, sizeof *tail);
}

int key_sort_put(struct key_sort *s, const struct pb_kv *kv, struct errmsg *em)
{
    ASSERT(!s->reading);
    struct tail tail = {.value_at = s->file_bytes + s->values.len,
                        .value_bytes = kv->value.len,
                        .create_revision = kv->create_revision,
                        .mod_revision = kv->mod_revision,
                        .version = kv->version,
                        .lease = kv->lease};
    endian_store_be64(tail.rank, s->keeps_first ? s->count : ~s->count);
    s->count++;
    int rc = s->records == NULL ? offline_sort_new(&s->opts, 0, &s->records, NULL) : 0;
    if (rc == 0) rc = keep_value(s, kv->value);
    if (rc == 0) rc = encode(&s->record, kv->key, &tail);
    if (rc == 0) rc = offline_sort_put(s->records, buf_bytes(&s->record), NULL);
    return explain(s, rc, em);
}

/* Finds the next record of another key. `s->record` keeps the part before its tail. */
static int next_distinct(struct key_sort *s, struct tail *tail)
{
    struct bytes head = BYTES_EMPTY;
    do {
        int rc = offline_sort_next(s->records, &head, NULL);
        if (rc < 0) return rc;
        if (head.len < END_BYTES + sizeof *tail) return E_IO;
        head.len -= sizeof *tail;
    } while (bytes_eq(head, buf_bytes(&s->record)));
    memcpy(tail, head.data + head.len, sizeof *tail);
    buf_reset(&s->record);
    return buf_put_bytes(&s->record, head);
}

static int decode_key(struct key_sort *s)
{
    const uint8_t *data = s->record.data;
    buf_reset(&s->key);
    int rc = buf_reserve(&s->key, s->record.len);
    for (size_t i = 0; i < s->record.len - END_BYTES && rc == 0; i += data[i] == 0 ? 2 : 1)
        s->key.data[s->key.len++] = data[i];
    return rc;
}

static int load_value(struct key_sort *s, const struct tail *tail, struct bytes *out)
{
    const size_t len = (size_t)tail->value_bytes;
    if (len == 0) return 0;
    if (tail->value_at >= s->file_bytes) {
        *out = bytes_of(s->values.data + (tail->value_at - s->file_bytes), len);
        return 0;
    }
    int rc = buf_reserve(&s->value, len);
    if (rc < 0) return rc;
    *out = bytes_of(s->value.data, len);
    return pread(s->fd, s->value.data, len, (off_t)tail->value_at) == (ssize_t)len ? 0 : E_IO;
}

int key_sort_next(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct key_sort *s = arg;
    struct tail tail = {.value_at = 0};
    if (s->records == NULL) return E_NOTFOUND;
    int rc = s->reading ? 0 : offline_sort_end(s->records, NULL);
    if (!s->reading) buf_reset(&s->record);
    s->reading = true;
    if (rc == 0) rc = next_distinct(s, &tail);
    if (rc == E_NOTFOUND) return rc;
    if (rc == 0) rc = decode_key(s);
    *out = (struct pb_kv){.key = buf_bytes(&s->key),
                          .create_revision = tail.create_revision,
                          .mod_revision = tail.mod_revision,
                          .version = tail.version,
                          .lease = tail.lease};
    return explain(s, rc < 0 ? rc : load_value(s, &tail, &out->value), em);
}
