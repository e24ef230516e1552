/* Stores for the suite: `stores make SEED PAGE_BYTES FILE` writes a bbolt file of random rows by our writer, `stores digest FILE` reads
 * one by our reader: per bucket its name, its number of rows and the CRC-32C of all keys and
 * values, one line each.
 *
 * `stores rows SEED PAGE_BYTES FILE KEY_BYTES VALUE_BYTES COUNT BUCKETS` writes COUNT rows into the
 * first bucket, one more into the next, and so on. Seed 0 gives all rows those sizes, and any other
 * seed sizes up to those. A row's sizes depend only on the seed and its position. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/prng.h"
#include "bbolt/bbolt.h"
#include "bbolt/bbolt_write.h"
#include "os/disk.h"
#include "os/heap.h"

enum { KEY_BYTES_MAX = 32768, VALUE_BYTES_MAX = 1 << 20 };

/* --- making --------------------------------------------------------------------------------------------- */

/* Rows come from a generator that is set back at each walk; what a bucket is like follows from seed and bucket. */
static struct {
    uint64_t seed;
    struct prng rng;
    enum table table;
    size_t left;
    uint64_t number;
    size_t key_bytes, value_bytes;
    uint8_t key[KEY_BYTES_MAX], value[VALUE_BYTES_MAX];
} gen;

static int gen_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    static const size_t counts[] = {0, 1, 3, 40, 700, 9000};
    static const size_t keys[] = {8, 17, 17, 60, 700, KEY_BYTES_MAX};
    static const size_t values[] = {0, 30, 300, 2000, 9000};
    (void)arg, (void)em;
    prng_init(&gen.rng, gen.seed * 16 + bucket);
    gen.table = (enum table)bucket;
    gen.key_bytes = keys[prng_below(&gen.rng, 6)];
    gen.value_bytes = values[prng_below(&gen.rng, 5)];
    bool large = gen.key_bytes > 100 || gen.value_bytes > 1000;
    gen.left = counts[prng_below(&gen.rng, large ? 4 : 6)];
    gen.number = 0;
    return 0;
}

static int gen_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    (void)arg, (void)em;
    if (gen.left == 0) return E_NOTFOUND;
    gen.left--;
    gen.number += 1 + prng_below(&gen.rng, 3);
    size_t key_bytes = 8 + prng_below(&gen.rng, gen.key_bytes - 8 + 1);
    size_t value_bytes = prng_below(&gen.rng, gen.value_bytes + 1);
    if (prng_below(&gen.rng, 500) == 0) value_bytes = prng_below(&gen.rng, VALUE_BYTES_MAX + 1);
    memset(gen.key, 'k', key_bytes);
    endian_store_be64(gen.key, gen.number);
    memset(gen.value, (int)(gen.number % 251), value_bytes);
    *key = bytes_of(gen.key, key_bytes);
    *value = bytes_of(gen.value, value_bytes);
    return 0;
}

static struct {
    size_t key_bytes, value_bytes, count, buckets;
} counted;

static int counted_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    (void)arg, (void)em;
    prng_init(&gen.rng, gen.seed);
    gen.left = bucket < counted.buckets ? counted.count + bucket : 0;
    gen.number = 0;
    return 0;
}

static size_t up_to(size_t least, size_t most)
{
    return gen.seed == 0 ? most : least + prng_below(&gen.rng, most - least + 1);
}

static int counted_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    (void)arg, (void)em;
    if (gen.left == 0) return E_NOTFOUND;
    gen.left--;
    endian_store_be64(gen.key, ++gen.number);
    *key = bytes_of(gen.key, up_to(8, counted.key_bytes));
    *value = bytes_of(gen.value, up_to(0, counted.value_bytes));
    return 0;
}

static int make(struct bbolt_source source, const char *seed, const char *page_bytes,
                const char *path)
{
    struct bytes names[TABLE_COUNT];
    for (unsigned t = 0; t < TABLE_COUNT; t++)
        names[t] = bytes_str(table_name((enum table)t));
    source.bucket_count = TABLE_COUNT;
    source.names = names;
    const struct bbolt_writer_opts o = {.alloc = &os_heap,
                                        .source = &source,
                                        .page_bytes = (uint32_t)strtoul(page_bytes, NULL, 10)};
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct errmsg em = {""};
    gen.seed = strtoull(seed, NULL, 10);
    int rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE | DISK_TRUNCATE, 0600, &f);
    if (rc < 0) return rc;
    rc = bbolt_write_file(&o, d, f, NULL, NULL, &em);
    d->close(d->arg, f);
    if (rc < 0) fprintf(stderr, "%s\n", em.text);
    return rc;
}

static int make_counted(char **argv)
{
    counted.key_bytes = strtoul(argv[3], NULL, 10);
    counted.value_bytes = strtoul(argv[4], NULL, 10);
    counted.count = strtoul(argv[5], NULL, 10);
    counted.buckets = strtoul(argv[6], NULL, 10);
    const struct bbolt_source source = {.rewind = counted_rewind, .next = counted_next};
    return make(source, argv[0], argv[1], argv[2]);
}

/* --- reading ---------------------------------------------------------------------------------------------- */

struct digest {
    char name[64];
    uint64_t rows;
    uint32_t crc;
    bool begun;
};

static void print(const struct digest *d)
{
    if (d->begun) printf("%s %llu %08x\n", d->name, (unsigned long long)d->rows, d->crc);
}

static int on_bucket(void *arg, struct bytes name)
{
    struct digest *d = arg;
    print(d);
    *d = (struct digest){.begun = true};
    snprintf(d->name, sizeof d->name, "%.*s", (int)name.len, (const char *)name.data);
    return 0;
}

static int on_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    struct digest *d = arg;
    (void)name;
    d->rows++;
    d->crc = crc32c_update(d->crc, key.data, key.len);
    d->crc = crc32c_update(d->crc, value.data, value.len);
    return 0;
}

static int digest(const char *path)
{
    const struct bbolt_opts o = {.alloc = &os_heap, .disk = os_disk(), .path = path};
    struct digest d = {.begun = false};
    const struct bbolt_walk_opts wo = {.bucket = on_bucket, .row = on_row, .arg = &d};
    struct bbolt *b = NULL;
    struct errmsg em = {""};
    int rc = bbolt_open(&o, &b, &em);
    if (rc == 0) rc = bbolt_walk(b, &wo, NULL, &em);
    bbolt_close(b);
    print(&d);
    if (rc < 0) fprintf(stderr, "%s\n", em.text);
    return rc;
}

int main(int argc, char **argv)
{
    int rc = E_INVAL;
    const struct bbolt_source random = {.rewind = gen_rewind, .next = gen_next};
    if (argc == 5 && strcmp(argv[1], "make") == 0) rc = make(random, argv[2], argv[3], argv[4]);
    if (argc == 9 && strcmp(argv[1], "rows") == 0) rc = make_counted(argv + 2);
    if (argc == 3 && strcmp(argv[1], "digest") == 0) rc = digest(argv[2]);
    return rc < 0 ? 1 : 0;
}
