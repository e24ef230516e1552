/* Reading an export; see export_reader.h. */
#include "export_reader.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../child.h"
#include "../keys/call.h"
#include "base/text.h"
#include "bulk.h"
#include "os/heap.h"

enum { HEAD_BYTES = 32 };

static int fail(struct errmsg *em, int rc)
{
    (void)cli_fail_rc(em, rc);
    return rc;
}

/* --- opening ---------------------------------------------------------------------------------- */

/* Stores begin with a page number of zero, and compressed files have a NUL early too. */
static bool needs_utl(int fd)
{
    struct stat st;
    uint8_t head[HEAD_BYTES];
    if (fstat(fd, &st) < 0) return false;
    ssize_t got = S_ISREG(st.st_mode) ? pread(fd, head, sizeof head, 0) : 0;
    return S_ISDIR(st.st_mode) || (got > 0 && memchr(head, 0, (size_t)got) != NULL);
}

static int start_utl(struct export_reader *r, struct errmsg *em)
{
    char path[CTL_UTL_PATH_BYTES];
    char revision[32];
    int ends[2];
    (void)snprintf(revision, sizeof revision, "%" PRId64, r->revision);
    struct bytes words[] = {
        bytes_str(ctl_utl_path(path)),
        bytes_str("export"),
        bytes_str("--rev"),
        bytes_str(revision),
        bytes_str("--prefix"),
        r->prefix,
        bytes_str("--wal-dir"),
        r->source.wal_dir,
        bytes_str(r->source.store_only ? "--store-only=true" : "--store-only=false"),
        bytes_str("--"),
        bytes_str(r->path)};
    if (pipe2(ends, O_CLOEXEC) < 0) return fail(em, err_from_errno(errno));
    const struct child_streams streams = {.in = STDIN_FILENO, .out = ends[1], .err = -1};
    const int status = child_start(&(struct cli_words){words, sizeof words / sizeof *words},
                                   (char *const[]){NULL}, &streams, &r->child, em);
    (void)close(ends[1]);
    (void)close(r->input.fd);
    r->input.fd = ends[0];
    return status == CLI_OK
               ? 0
               : CLI_INVALID(em, "reading it needs etcd-utl, beside this program or in PATH");
}

int export_reader_open(struct export_reader *r, struct errmsg *em)
{
    r->opened = true;
    key_sort_init(&r->sorted);
    input_init(&r->input, INPUT_RECORD_BYTES_MAX);
    buf_init(&r->json.scratch, &os_heap, (size_t)2 * INPUT_RECORD_BYTES_MAX);
    buf_init(&r->last_key, &os_heap, INPUT_RECORD_BYTES_MAX);
    if (strcmp(r->path, "-") != 0) {
        r->input.fd = open(r->path, O_RDONLY | O_CLOEXEC);
        if (r->input.fd < 0) return fail(em, err_from_errno(errno));
        if (needs_utl(r->input.fd)) return start_utl(r, em);
    }
    return r->revision > 0 ? CLI_INVALID(em, "an export has no other revisions to choose") : 0;
}

void export_reader_close(struct export_reader *r)
{
    if (!r->opened) return;
    if (r->child > 0) {
        (void)kill(r->child, SIGTERM);
        (void)child_wait(r->child);
    }
    if (r->input.fd > STDIN_FILENO) (void)close(r->input.fd);
    input_deinit(&r->input);
    buf_deinit(&r->json.scratch);
    buf_deinit(&r->last_key);
    key_sort_deinit(&r->sorted);
}

/* --- reading ---------------------------------------------------------------------------------- */

/* Returns 1 for a key with the prefix, 0 for any other valid line, or an error. */
static int take_line(struct export_reader *r, struct bytes line, struct pb_kv *out,
                     struct errmsg *em)
{
    struct cli_pair pair = {.lease = 0};
    if (text_trim(line).len == 0) return 0;
    int kind = cli_jsonl_line(&r->json, line, &pair, em);
    if (kind < 0) return kind;
    if (kind == CLI_JSONL_LIST) return CLI_INVALID(em, "this is `get -w json`, not an export");
    *out = bulk_pair(&pair);
    if (r->line == 1 && r->json.has_count) {
        r->count = (uint64_t)r->json.count;
        r->has_count = true;
    }
    if (kind == CLI_JSONL_NOTHING) return 0;
    if (!pair.has_value) return CLI_INVALID(em, "no \"value\"");
    r->unordered |= r->keys++ > 0 && bytes_cmp(buf_bytes(&r->last_key), pair.key) >= 0;
    buf_reset(&r->last_key);
    if (buf_put_bytes(&r->last_key, pair.key) < 0) return fail(em, E_NOMEM);
    return key_has_prefix(pair.key, r->prefix);
}

/* An early end must not pass for missing keys. */
static int check_end(struct export_reader *r, struct errmsg *em)
{
    const int status = r->child > 0 ? child_wait(r->child) : 0;
    r->child = 0;
    if (status != 0) return CLI_INVALID(em, "etcd-utl cannot read it");
    if (!r->has_count || r->count == r->keys) return E_NOTFOUND;
    return CLI_INVALID(em, "it has %" PRIu64 " keys, but its first line counts %" PRIu64, r->keys,
                       r->count);
}

static int next_in_file(struct export_reader *r, struct pb_kv *out, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0) {
        struct bytes line;
        r->line++;
        rc = input_line(&r->input, &line, em);
        if (rc == 0) return check_end(r, em);
        if (rc > 0) rc = take_line(r, line, out, em);
    }
    if (rc < 0) errmsg_prefix(em, "line %" PRIu64, r->line);
    return rc < 0 ? rc : 0;
}

/* Reads a file up to its first key that is out of order, and returns to `start`. */
static int check_order(struct export_reader *r, off_t start, struct errmsg *em)
{
    const int fd = r->input.fd;
    struct pb_kv kv;
    int rc = 0;
    while (rc == 0 && !r->unordered)
        rc = next_in_file(r, &kv, em);
    if (rc < 0 && rc != E_NOTFOUND) return rc;
    input_deinit(&r->input);
    input_init(&r->input, INPUT_RECORD_BYTES_MAX);
    r->input.fd = fd;
    r->json = (struct cli_jsonl){.scratch = r->json.scratch};
    r->line = r->keys = 0;
    return lseek(fd, start, SEEK_SET) < 0 ? fail(em, err_from_errno(errno)) : 0;
}

/* Sorts the input unless it is known to be in order, which a pipe is only at its end. */
static int prepare(struct export_reader *r, struct errmsg *em)
{
    const off_t start = lseek(r->input.fd, 0, SEEK_CUR);
    struct pb_kv kv;
    r->prepared = true;
    if (r->child > 0) return 0;
    int rc = start >= 0 ? check_order(r, start, em) : 0;
    r->sorts = start < 0 || r->unordered;
    while (r->sorts && rc == 0 && (rc = next_in_file(r, &kv, em)) == 0)
        rc = key_sort_put(&r->sorted, &kv, em);
    return rc == E_NOTFOUND ? 0 : rc;
}

int export_reader_next(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct export_reader *r = arg;
    int rc = r->prepared ? 0 : prepare(r, em);
    if (rc < 0) return rc;
    if (r->sorts) return key_sort_next(&r->sorted, out, em);
    rc = next_in_file(r, out, em);
    return rc == 0 && r->unordered ? CLI_INVALID(em, "it changed while it was read") : rc;
}
