/* The metadata of a WAL, which names its member and cluster.
 *
 * Every segment should begin with it. But `etcd-wal repair --force` of release 0.3.0 could leave a
 * segment with only its CRC record, and a server then appended to that. */
#include "base/err.h"
#include "wal/wal_int.h"

/* Returns 1 if the segment `i` has records, but no metadata. */
static int search_segment(struct wal_reader *r, size_t i, struct wal_view *out, struct errmsg *em)
{
    struct errmsg why = {""};
    bool any = false;
    int rc = 0;
    wal_reader_seek(r, i, 0, 0);
    while ((rc = wal_reader_next(r, out, &why)) == 0 && wal_reader_at(r) == i) {
        if (out->type == WAL_METADATA) return 0;
        any = true;
    }
    if (rc == 0 || rc == E_NOTFOUND || rc == E_EOF) return any ? 1 : E_NOTFOUND;
    errmsg_set(em, "%s", why.text);
    return rc;
}

int wal__find_metadata(struct wal_reader *r, struct wal_view *out, struct errmsg *em)
{
    int rc = 1;
    for (size_t i = wal_reader_segment_count(r); rc == 1 && i > 0; i--)
        rc = search_segment(r, i - 1, out, em);
    return rc == 1 ? E_NOTFOUND : rc;
}

static int read_owner(const struct wal_opts *o, const char *dir, bool of_first,
                      struct pb_metadata *out)
{
    struct wal_reader *r = NULL;
    struct wal_view v;
    int rc = wal_reader_open_all(o, dir, &r, NULL);
    if (rc == 0) rc = of_first ? search_segment(r, 0, &v, NULL) : wal__find_metadata(r, &v, NULL);
    if (rc == 0) rc = pb_metadata_decode(v.data, out);
    wal_reader_close(r);
    return rc > 0 ? E_NOTFOUND : rc;
}

int wal_read_owner(const struct wal_opts *o, const char *dir, struct pb_metadata *out)
{
    return read_owner(o, dir, false, out);
}

int wal_read_first_owner(const struct wal_opts *o, const char *dir, struct pb_metadata *out)
{
    return read_owner(o, dir, true, out);
}
