/* The parts of an object that vary are found once, by their shape. Equal parts of one object stay
 * equal, because compression would otherwise find less than in a real one. */
#include "lib/objects.h"

#include <ctype.h>
#include <stdio.h>

#include "lib/tool.h"

enum {
    FIXTURE_BYTES_MAX = 4 << 20,
    SAMPLES_MAX = 128,
    SPOTS_MAX = 256,
    SUFFIX_BYTES = 5,
    UID_BYTES = 36,
    HASH_BYTES = 64,
    TIME_BYTES = 8,
    FIELD_KVS = 2,
    FIELD_KEY = 1,
    FIELD_VALUE = 5
};

static const char SUFFIX_LETTERS[] = "bcdfghjklmnpqrstvwxz2456789";
static const char ENCRYPTED[] = "k8s:enc:aescbc:v1:key1:";
static const char *const RANGES[OBJECT_KINDS][2] = {{"/registry/pods/", "/registry/pods0"},
                                                    {"/registry/leases/", "/registry/leases0"},
                                                    {"/registry/events/", "/registry/events0"}};

struct spot {
    enum { SPOT_NAME, SPOT_ID, SPOT_TIME } kind;
    uint32_t at, len;
};

struct sample {
    struct bytes key, value;
    size_t spot_count;
    struct spot spots[SPOTS_MAX];
};

struct objects {
    bool encrypted;
    size_t count[OBJECT_KINDS];
    struct sample samples[OBJECT_KINDS][SAMPLES_MAX];
    uint8_t file[FIXTURE_BYTES_MAX];
};

enum object_kind objects_kind_of_write(uint64_t n)
{
    return n % 5 == 4 ? OBJECT_EVENT : n % 5 % 2 == 0 ? OBJECT_POD : OBJECT_NODE_LEASE;
}

struct bytes objects_prefix(enum object_kind kind)
{
    return bytes_str(RANGES[kind][0]);
}

struct bytes objects_prefix_end(enum object_kind kind)
{
    return bytes_str(RANGES[kind][1]);
}

/* --- finding what varies ---------------------------------------------------------------------- */

static bool starts_with(struct bytes s, struct bytes start)
{
    return s.len >= start.len && memcmp(s.data, start.data, start.len) == 0;
}

static bool starts_with_id(struct bytes s, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bool dash = len == UID_BYTES && (i == 8 || i == 13 || i == 18 || i == 23);
        if (i == s.len || (dash ? s.data[i] != '-' : isxdigit(s.data[i]) == 0)) return false;
    }
    return true;
}

/* A meta.v1.Time: field 1 is seconds in five bytes, and field 2 follows. */
static bool starts_with_time(struct bytes s)
{
    return s.len >= TIME_BYTES && s.data[0] == 0x08 && s.data[5] < 0x10 && s.data[6] == 0x10 &&
           (s.data[1] & s.data[2] & s.data[3] & s.data[4]) >= 0x80;
}

static struct spot spot_at(struct bytes value, uint32_t at, struct bytes name)
{
    const struct bytes rest = bytes_of(value.data + at, value.len - at);
    if (starts_with(rest, name)) return (struct spot){SPOT_NAME, at, (uint32_t)name.len};
    if (starts_with_id(rest, UID_BYTES)) return (struct spot){SPOT_ID, at, UID_BYTES};
    if (starts_with_id(rest, HASH_BYTES)) return (struct spot){SPOT_ID, at, HASH_BYTES};
    return (struct spot){SPOT_TIME, at, starts_with_time(rest) ? TIME_BYTES : 0};
}

static void find_spots(struct sample *s)
{
    const uint8_t *name = (const uint8_t *)memrchr(s->key.data, '/', s->key.len) + 1;
    const size_t name_len = (size_t)(s->key.data + s->key.len - name);
    if (name_len < SUFFIX_BYTES) tool_fail("an object's name is too short");
    for (uint32_t at = 0; at < s->value.len && s->spot_count < SPOTS_MAX;) {
        const struct spot spot = spot_at(s->value, at, bytes_of(name, name_len));
        if (spot.len > 0) s->spots[s->spot_count++] = spot;
        at += spot.len > 0 ? spot.len : 1;
    }
}

static void add_sample(struct objects *all, struct bytes kv)
{
    const struct bytes key = tool_field(kv, FIELD_KEY).data;
    const struct bytes value = tool_field(kv, FIELD_VALUE).data;
    if (key.len > OBJECT_KEY_BYTES_MAX || value.len + sizeof ENCRYPTED > OBJECT_BYTES_MAX)
        tool_fail("an object is too large");
    for (enum object_kind kind = 0; kind < OBJECT_KINDS; kind++) {
        if (!starts_with(key, objects_prefix(kind)) || all->count[kind] == SAMPLES_MAX) continue;
        struct sample *s = &all->samples[kind][all->count[kind]++];
        s->key = key;
        s->value = value;
        find_spots(s);
    }
}

const struct objects *objects_open(const char *path, bool encrypted)
{
    static struct objects all;
    FILE *file = fopen(path, "rb");
    if (file == NULL) tool_fail("cannot open --objects");
    struct pb_reader r =
        pb_reader_of(bytes_of(all.file, fread(all.file, 1, sizeof all.file, file)));
    (void)fclose(file);
    for (struct pb_field f; pb_next(&r, &f) > 0;) {
        if (f.number == FIELD_KVS) add_sample(&all, f.data);
    }
    for (enum object_kind kind = 0; kind < OBJECT_KINDS; kind++) {
        if (all.count[kind] == 0) tool_fail("--objects needs pods, node leases and events");
    }
    all.encrypted = encrypted;
    return &all;
}

/* --- making an object ------------------------------------------------------------------------- */

static const struct sample *sample_of(const struct objects *all, struct object o)
{
    return &all->samples[o.kind][o.number % all->count[o.kind]];
}

/* The factor is not a multiple of 3, so each number has its own suffix, far from the next. */
static void put_suffix(uint64_t number, uint8_t *end)
{
    uint64_t x = number * 8868113 % OBJECT_NUMBERS;
    for (int i = 1; i <= SUFFIX_BYTES; i++, x /= 27)
        end[-i] = (uint8_t)SUFFIX_LETTERS[x % 27];
}

struct bytes objects_key(const struct objects *all, struct object o,
                         uint8_t out[OBJECT_KEY_BYTES_MAX])
{
    const struct bytes key = sample_of(all, o)->key;
    memcpy(out, key.data, key.len);
    put_suffix(o.number, out + key.len);
    return bytes_of(out, key.len);
}

size_t objects_value_bytes(const struct objects *all, struct object o)
{
    return sample_of(all, o)->value.len + (all->encrypted ? sizeof ENCRYPTED - 1 : 0);
}

static void put_noise(uint64_t seed, uint8_t *out, size_t len)
{
    for (size_t at = 0; at < len; at += sizeof seed) {
        const uint64_t x = tool_mix(seed + at);
        memcpy(out + at, &x, len - at < sizeof x ? len - at : sizeof x);
    }
}

static void vary_id(const uint8_t noise[HASH_BYTES], uint8_t *id, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        const unsigned digit = id[i] <= '9' ? id[i] - '0' : id[i] - 'a' + 10;
        if (id[i] != '-') id[i] = (uint8_t) "0123456789abcdef"[(digit + noise[i]) % 16];
    }
}

/* Changes the low 14 bits of the seconds. */
static void vary_time(uint64_t by, uint8_t *time)
{
    time[1] ^= by & 0x7f;
    time[2] ^= by >> 7 & 0x7f;
}

void objects_value(const struct objects *all, struct object o, uint64_t version, uint8_t *out)
{
    const struct sample *s = sample_of(all, o);
    const uint64_t own = tool_mix(o.number * OBJECT_KINDS + o.kind);
    const uint64_t now = tool_mix(own + version);
    if (all->encrypted) {
        memcpy(out, ENCRYPTED, sizeof ENCRYPTED - 1);
        put_noise(now, out + sizeof ENCRYPTED - 1, s->value.len);
        return;
    }
    uint8_t noise[HASH_BYTES];
    put_noise(own, noise, sizeof noise);
    memcpy(out, s->value.data, s->value.len);
    for (const struct spot *spot = s->spots; spot < s->spots + s->spot_count; spot++) {
        switch (spot->kind) {
        case SPOT_NAME: put_suffix(o.number, out + spot->at + spot->len); break;
        case SPOT_ID: vary_id(noise, out + spot->at, spot->len); break;
        case SPOT_TIME: vary_time(now, out + spot->at); break;
        }
    }
}
