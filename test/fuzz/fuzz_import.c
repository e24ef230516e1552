/* Standard input of `etcd-ctl import`, `put` and `del` in each bulk form, through their reader.
 *
 * The first byte chooses the form and the options. An error must have a message, and a record its
 * value. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "../../cmd/etcd-ctl/bulk.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "os/heap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FORM_MASK = 3, KEYS_ONLY = 4, BASE64 = 8, MAPS = 16, SKIP_SHIFT = 6 };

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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct bytes rule = bytes_str("a=bc");
    struct bulk_opts opts = {.form = (enum bulk_form)(data[0] & FORM_MASK),
                             .base64 = (data[0] & BASE64) != 0,
                             .prefix_map = {.items = &rule, .count = (data[0] & MAPS) != 0},
                             .skip = data[0] >> SKIP_SHIFT};
    opts.keys_only = opts.form == BULK_LINES || (data[0] & KEYS_ONLY) != 0;
    int fd = memfd_create("input", MFD_CLOEXEC);
    ssize_t written = pwrite(fd, data + 1, size - 1, 0);
    ASSERT(written == (ssize_t)size - 1);
    read_all(&opts, fd, size - 1);
    (void)close(fd);
    return 0;
}
