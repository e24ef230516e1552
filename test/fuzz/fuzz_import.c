/* Standard input of `etcd-ctl import`, `put` and `del` in each bulk form, .env files included.
 * With OTHER_INPUT, the rest of what etcd-ctl reads: an export for `diff`, the file of
 * `auth apply`, the checkpoint of `make-mirror`, and a member's /metrics.
 *
 * The first byte chooses the form and the options. An error must have a message, and a record its
 * value. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "../../cmd/etcd-ctl/auth/auth.h"
#include "../../cmd/etcd-ctl/mirror/mirror.h"
#include "../../cmd/etcd-ctl/survey/metrics.h"
#include "../../cmd/etcd-ctl/transfer/bulk.h"
#include "../../cmd/etcd-ctl/transfer/export_reader.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "os/heap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FORM_MASK = 3, KEYS_ONLY = 4, BASE64 = 8, MAPS = 16, OTHER_INPUT = 32, SKIP_SHIFT = 6 };

static void check(const struct bulk_opts *opts, const struct cli_pair *pair, size_t input_bytes)
{
    ASSERT(opts->keys_only || pair->has_value);
    ASSERT(pair->key.len + pair->value.len <= input_bytes + 1);
    (void)crc32c(pair->key); /* the sanitizer checks that both are readable */
    (void)crc32c(pair->value);
#ifdef PLANT_OVERFLOW
    uint8_t room[8]; /* the bug: a key is taken to be short */
    if (pair->key.len > 0) memcpy(room, pair->key.data, pair->key.len);
    ASSERT(pair->key.len == 0 || room[0] == pair->key.data[0]);
#endif
}

static void read_all(const struct bulk_opts *opts, int fd, size_t input_bytes)
{
    struct cli_out warnings;
    struct bulk_in in;
    struct cli_pair pair;
    struct errmsg em = {""};
    int rc = 0;
    cli_out_init(&warnings, &os_heap, open("/dev/null", O_WRONLY | O_CLOEXEC));
    bulk_in_init(&in, opts, &warnings);
    in.input.fd = fd;
    while ((rc = bulk_next(&in, &pair, &em)) > 0)
        check(opts, &pair, input_bytes);
    ASSERT(rc == 0 || em.text[0] != '\0');
    bulk_in_deinit(&in);
    (void)close(warnings.fd);
    cli_out_deinit(&warnings);
}

static void read_export(int fd)
{
    struct export_reader reader = {.path = "-"};
    struct pb_kv kv;
    struct errmsg em = {""};
    int rc = export_reader_open(&reader, &em);
    reader.input.fd = dup(fd);
    struct buf last;
    buf_init(&last, &os_heap, SIZE_MAX / 2);
    while (rc == 0 && (rc = export_reader_next(&reader, &kv, &em)) == 0) {
        ASSERT(last.len == 0 || bytes_cmp(buf_bytes(&last), kv.key) < 0);
        buf_reset(&last);
        rc = buf_put_bytes(&last, kv.key);
    }
    buf_deinit(&last);
    ASSERT(rc == E_NOTFOUND || em.text[0] != '\0');
    export_reader_close(&reader);
}

static void read_checkpoint(int fd)
{
    char path[32];
    struct errmsg em = {""};
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    const struct mirror_values values = {.checkpoint_file = bytes_str(path)};
    struct mirror mirror = {.v = &values, .em = &em};
    int rc = mirror_load(&mirror);
    ASSERT(rc == 0 ? mirror.revision > 0 : em.text[0] != '\0');
}

static void read_auth_file(struct bytes text)
{
    struct arena arena;
    struct buf lines;
    struct errmsg em = {""};
    arena_init(&arena, &os_heap, 1 << 28);
    const struct alloc alloc = arena_alloc(&arena);
    buf_init(&lines, &alloc, SIZE_MAX);
    int rc = auth_file_parse(text, &lines, &em);
    ASSERT(rc == CLI_OK || em.text[0] != '\0');
    arena_deinit(&arena);
}

static void read_metrics(struct bytes text)
{
    struct metrics metrics;
    metrics_init(&metrics);
    if (buf_put_bytes(&metrics.text, text) == 0 && buf_put_u8(&metrics.text, 0) == 0) {
        const struct bytes ended = buf_bytes(&metrics.text);
        (void)prom_at_rank(ended, "a_bucket", prom_sum(ended, "a_count", "") / 2);
    }
    metrics_deinit(&metrics);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    const struct bulk_rule rule = {bytes_str("a"), bytes_str("bc")};
    struct bulk_opts opts = {.form = (enum bulk_form)(data[0] & FORM_MASK),
                             .base64 = (data[0] & BASE64) != 0,
                             .dialect = (enum keytext_dialect)(size % (KEYTEXT_DOCKER + 1)),
                             .keeps_unmapped = true,
                             .rules = &rule,
                             .rule_count = (data[0] & MAPS) != 0,
                             .skip = data[0] >> SKIP_SHIFT};
    if (opts.form == BULK_ESCAPED && opts.base64) opts.form = BULK_ENV;
    opts.keys_only = opts.form == BULK_LINES || (data[0] & KEYS_ONLY) != 0;
    int fd = memfd_create("input", MFD_CLOEXEC);
    ssize_t written = pwrite(fd, data + 1, size - 1, 0);
    ASSERT(written == (ssize_t)size - 1);
    if ((data[0] & OTHER_INPUT) == 0) {
        read_all(&opts, fd, size - 1);
    } else {
        read_export(fd);
        read_checkpoint(fd);
        read_auth_file(bytes_of(data + 1, size - 1));
        read_metrics(bytes_of(data + 1, size - 1));
    }
    (void)close(fd);
    return 0;
}
