/* Records from standard input: lines of JSON, or fields with a zero byte behind each. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "bulk.h"
#include "os/heap.h"

enum { READ_BYTES = 256 * 1024, RECORD_BYTES_MAX = 256 * 1024 * 1024 };

void bulk_in_init(struct bulk_in *in, enum bulk_form form, bool keys_only, int fd)
{
    *in = (struct bulk_in){.form = form, .keys_only = keys_only, .fd = fd};
    buf_init(&in->have, &os_heap, RECORD_BYTES_MAX);
    buf_init(&in->scratch, &os_heap, RECORD_BYTES_MAX);
}

void bulk_in_deinit(struct bulk_in *in)
{
    buf_deinit(&in->have);
    buf_deinit(&in->scratch);
}

/* Reads more behind what there is; what was taken makes room. */
static int read_more(struct bulk_in *in)
{
    buf_consume(&in->have, in->at);
    in->at = 0;
    int rc = buf_reserve(&in->have, READ_BYTES);
    if (rc < 0) return rc;
    if (in->wait != NULL && !in->wait(in->wait_arg)) return E_INTR;
    ssize_t n;
    do {
        n = read(in->fd, in->have.data + in->have.len, READ_BYTES);
    } while (n < 0 && errno == EINTR);
    if (n < 0) return err_from_errno(errno);
    in->ended = n == 0;
    in->have.len += (size_t)n;
    return 0;
}

/* Where the `ends`-th `mark` from `at` on is, as the offset behind it from `at`; `*first` that of the first one. 0: the input ended
 * before. */
static int find(struct bulk_in *in, uint8_t mark, unsigned ends, size_t *first, size_t *out)
{
    size_t searched = 0;
    unsigned seen = 0;
    for (;;) {
        size_t left = in->have.len - in->at - searched;
        const uint8_t *from = left == 0 ? NULL : in->have.data + in->at + searched;
        const uint8_t *found = from == NULL ? NULL : memchr(from, mark, left);
        if (found != NULL) {
            searched = (size_t)(found - in->have.data) - in->at + 1;
            if (seen++ == 0) *first = searched;
            if (seen == ends) break;
            continue;
        }
        searched = in->have.len - in->at;
        if (in->ended) {
            *out = 0;
            return 0;
        }
        int rc = read_more(in);
        if (rc < 0) return rc;
    }
    *out = searched;
    return 0;
}

static int failed(int rc, struct errmsg *em)
{
    errmsg_set(em, rc == E_TOOBIG ? "exceeds the maximum request size" : "cannot read: %s",
               err_text(rc));
    return rc;
}

static int next_fields(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    size_t first = 0;
    size_t end = 0;
    int rc = find(in, '\0', in->keys_only ? 1 : 2, &first, &end);
    if (rc < 0) return failed(rc, em);
    if (end == 0 && in->at == in->have.len) return 0;
    in->number++;
    if (end == 0) {
        /* Cut input is no data: half a value must not be taken for one. */
        errmsg_set(em, "is not terminated by NUL");
        return E_INVAL;
    }
    const uint8_t *data = in->have.data + in->at;
    in->at += end;
    *out = (struct cli_pair){.key = bytes_of(data, first - 1)};
    if (in->keys_only) return 1;
    out->value = bytes_of(data + first, end - first - 1);
    out->has_value = true;
    return 1;
}

static bool blank(struct bytes line)
{
    for (size_t i = 0; i < line.len; i++) {
        if (memchr(" \t\r", line.data[i], 3) == NULL) return false;
    }
    return true;
}

static int next_line(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    for (;;) {
        size_t first = 0;
        size_t end = 0;
        int rc = find(in, '\n', 1, &first, &end);
        if (rc < 0) return failed(rc, em);
        /* The last line needs no end: an object that is cut is none. */
        bool last = end == 0;
        size_t len = last ? in->have.len - in->at : end - 1;
        struct bytes line = bytes_of(in->have.data + in->at, len);
        if (last && len == 0) return 0;
        in->at += last ? len : end;
        in->number++;
        if (in->number <= in->skip || blank(line)) continue;
        rc = cli_jsonl_pair(line, &in->scratch, out, em);
        return rc < 0 ? rc : 1;
    }
}

int bulk_next(struct bulk_in *in, struct cli_pair *out, struct errmsg *em)
{
    int rc = 0;
    do {
        rc = in->form == BULK_NULS ? next_fields(in, out, em) : next_line(in, out, em);
    } while (rc > 0 && in->number <= in->skip);
    if (rc <= 0 || in->keys_only || out->has_value) return rc;
    errmsg_set(em, "no \"value\"");
    return E_INVAL;
}
