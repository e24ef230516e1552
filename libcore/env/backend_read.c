/* The optional read functions of a backend, with their fallbacks; see env/backend.h. */
#include "env/backend.h"

#include "base/assert.h"
#include "base/err.h"

int backend_get_brief(const struct backend *b, struct backend_read *r, struct bytes key,
                      enum backend_need need, struct backend_brief *out)
{
    if (b->get_brief != NULL) return b->get_brief(r, key, need, out);
    struct bytes whole = BYTES_EMPTY;
    int rc = b->get(r, TABLE_KEY, key, &whole);
    if (rc == 0) *out = backend_brief_of(whole);
    return rc;
}

const struct backend_brief *backend_cursor_brief(const struct backend *b, struct backend_cursor *c)
{
    const struct backend_brief *current = NULL;
    if (b->cursor_brief != NULL) b->cursor_brief(c, BACKEND_NEED_FIELDS, &current);
    return current;
}

const struct backend_brief *backend_cursor_verified(const struct backend *b,
                                                    struct backend_cursor *c)
{
    const struct backend_brief *current = NULL;
    if (b->cursor_brief != NULL) b->cursor_brief(c, BACKEND_NEED_VERIFIED, &current);
    return current;
}

int backend_part_of(struct bytes whole, size_t offset, struct backend_part *part)
{
    if (offset >= whole.len) return E_CORRUPT;
    *part = (struct backend_part){.bytes = bytes_of(whole.data + offset, whole.len - offset),
                                  .whole_bytes = whole.len,
                                  .in_place = true};
    return 0;
}

int backend_get_part(const struct backend *b, struct backend_read *r, struct bytes key,
                     size_t offset, struct backend_part *part)
{
    if (b->get_part != NULL) return b->get_part(r, key, offset, part);
    struct bytes whole = BYTES_EMPTY;
    int rc = b->get(r, TABLE_KEY, key, &whole);
    return rc < 0 ? rc : backend_part_of(whole, offset, part);
}

int backend_read_failed(const struct backend *b, struct backend_read *r, int rc, struct errmsg *em)
{
    ASSERT(rc < 0);
    const char *fault = b->fault != NULL && r != NULL ? b->fault(r) : "";
    if (fault[0] != '\0') {
        errmsg_set(em, "%s", fault);
    } else {
        errmsg_set(em, "cannot read the store: %s", err_text(rc));
    }
    return rc;
}

void backend_read_damaged(const struct backend *b, struct backend_read *r, const char *what)
{
    if (b->damaged != NULL) b->damaged(r, what);
}
