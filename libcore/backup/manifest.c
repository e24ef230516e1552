/* Writing and reading manifests by one table of their members; see manifest.h. */
#include "backup/manifest.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "backup/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/small_file.h"
#include "base/text.h"

enum { FORMAT = SMALL_FILE_FORMAT, SEQUENCE_DIGITS_MAX = 15 };

/* Far above any real figure, so that sums and differences cannot overflow. */
#define NUMBER_MAX (INT64_MAX / 2)

enum kind { NUMBER, ID, FLAG, TEXT, TIME };

struct field {
    const char *name;
    enum kind kind;
    size_t at;
};

struct document {
    int64_t format;
    struct backup_manifest m;
};

#define AT(member) offsetof(struct document, m.member)

static const struct field FIELDS[] = {{"format", NUMBER, offsetof(struct document, format)},
                                      {"revision", NUMBER, AT(content.revision)},
                                      {"compact_revision", NUMBER, AT(content.compact_revision)},
                                      {"index", NUMBER, AT(content.index)},
                                      {"term", NUMBER, AT(content.term)},
                                      {"keys", NUMBER, AT(content.keys)},
                                      {"hash", NUMBER, AT(content.hash)},
                                      {"file", TEXT, AT(file)},
                                      {"time", TIME, AT(taken.time_ms)},
                                      {"sequence", NUMBER, AT(sequence)},
                                      {"cluster_id", ID, AT(cluster_id)},
                                      {"history_id", ID, AT(lineage_id)},
                                      {"member_id", ID, AT(member_id)},
                                      {"server_version", TEXT, AT(server_version)},
                                      {"confirmed", FLAG, AT(confirmed)},
                                      {"confirmed_by", ID, AT(confirmed_by)},
                                      {"suspect", FLAG, AT(suspect)},
                                      {"compressed", FLAG, AT(compressed)},
                                      {"filtered", FLAG, AT(filtered)},
                                      {"snapshot_bytes", NUMBER, AT(snapshot_bytes)},
                                      {"file_bytes", NUMBER, AT(file_bytes)},
                                      {"sha256", TEXT, AT(sha256)},
                                      {"boot_id", TEXT, AT(taken.boot_id)},
                                      {"uptime_ms", NUMBER, AT(taken.uptime_ms)},
                                      {"branch", ID, AT(branch)},
                                      {"accepted", FLAG, AT(accepted)},
                                      {"unleased_keys", NUMBER, AT(content.unleased_keys)}};

/* The first CONTENT_FIELDS and the last one describe a snapshot. Earlier releases wrote
 * REQUIRED_FIELDS. */
enum { CONTENT_FIELDS = 7, REQUIRED_FIELDS = 24, ALL_FIELDS = sizeof FIELDS / sizeof *FIELDS };
_Static_assert(ALL_FIELDS <= 32, "the reader has one bit for each");

void backup_moment_now(struct backup_moment *out)
{
    struct timespec up = {0};
    *out = (struct backup_moment){.time_ms = backup_time_now_ms()};
    if (clock_gettime(CLOCK_BOOTTIME, &up) < 0) return;
    out->uptime_ms = (int64_t)up.tv_sec * 1000 + up.tv_nsec / 1000000;
    FILE *id = fopen("/proc/sys/kernel/random/boot_id", "re");
    if (id == NULL) return;
    if (fgets(out->boot_id, sizeof out->boot_id, id) == NULL) out->boot_id[0] = '\0';
    out->boot_id[strspn(out->boot_id, "0123456789abcdef-")] = '\0';
    (void)fclose(id);
}

bool backup_same_boot(const struct backup_moment *a, const struct backup_moment *b)
{
    return a->boot_id[0] != '\0' && strcmp(a->boot_id, b->boot_id) == 0;
}

/* --- names ------------------------------------------------------------------------------------ */

void backup_manifest_name_file(struct backup_manifest *m)
{
    const time_t seconds = (time_t)(m->taken.time_ms / 1000);
    struct tm parts = {0};
    char time[24] = "";
    (void)gmtime_r(&seconds, &parts);
    (void)strftime(time, sizeof time, "%Y%m%dT%H%M%SZ", &parts);
    (void)snprintf(m->file, sizeof m->file, "etcd-%s-%06" PRId64 ".db%s%s", time, m->sequence,
                   m->compressed ? ".zst" : "", m->filtered ? ".filtered" : "");
}

struct backup_name backup_manifest_name(const struct backup_manifest *m)
{
    struct backup_name name;
    (void)snprintf(name.text, sizeof name.text, "%.*s.json", (int)strcspn(m->file, "."), m->file);
    return name;
}

const char *backup_name_suffix(const char *name, int64_t *sequence)
{
    for (const char *p = "etcd-########T######Z-"; *p != '\0'; p++, name++) {
        if (*p == '#' ? *name < '0' || *name > '9' : *name != *p) return NULL;
    }
    size_t digits = strspn(name, "0123456789");
    if (digits > SEQUENCE_DIGITS_MAX || name[digits] != '.') return NULL;
    return text_parse_int(bytes_of(name, digits), 10, sequence, NULL) == 0 ? name + digits : NULL;
}

/* --- writing ---------------------------------------------------------------------------------- */

static int put(const struct document *d, size_t count, struct buf *out)
{
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    for (const struct field *f = FIELDS; f < FIELDS + ALL_FIELDS; f++) {
        if (f >= FIELDS + count && f->at != AT(content.unleased_keys)) continue;
        const void *value = (const char *)d + f->at;
        switch (f->kind) {
        case NUMBER: json_put_int(&w, f->name, *(const int64_t *)value); break;
        case ID: json_put_hex(&w, f->name, *(const uint64_t *)value); break;
        case FLAG: json_put_bool(&w, f->name, *(const bool *)value); break;
        case TEXT: json_put_str(&w, f->name, value); break;
        case TIME: json_put_str(&w, f->name, backup_time_text(*(const int64_t *)value).text); break;
        }
    }
    json_end_object(&w);
    json_end_line(&w);
    return w.rc;
}

int backup_manifest_put(const struct backup_manifest *m, struct buf *out)
{
    return put(&(struct document){FORMAT, *m}, ALL_FIELDS, out);
}

int backup_content_put(const struct backup_content *c, struct buf *out)
{
    return put(&(struct document){FORMAT, {.content = *c}}, CONTENT_FIELDS, out);
}

/* --- reading ---------------------------------------------------------------------------------- */

static bool read_number(struct bytes text, int64_t *out)
{
    return text_parse_int(text, 10, out, NULL) == 0 && *out >= -1 && *out <= NUMBER_MAX;
}

static bool read_value(const struct field *f, const struct json_token *t, void *value)
{
    static const enum json_kind WANTED[] = {[NUMBER] = JSON_NUMBER,
                                            [ID] = JSON_STRING,
                                            [FLAG] = JSON_BOOL,
                                            [TEXT] = JSON_STRING,
                                            [TIME] = JSON_STRING};
    if (t->kind != WANTED[f->kind]) return false;
    switch (f->kind) {
    case NUMBER: return read_number(t->text, value);
    case ID: return text_parse_uint(t->text, 16, value, NULL) == 0;
    case FLAG: *(bool *)value = t->truth; return true;
    case TIME: return backup_time_parse(t->text, value) == 0;
    case TEXT:
        (void)snprintf(value, BACKUP_TEXT_BYTES, "%.*s", (int)t->text.len,
                       t->text.len == 0 ? "" : (const char *)t->text.data);
        return true;
    }
    return false;
}

struct reading {
    struct document *d;
    uint32_t valid; /* a bit for each field that was read */
};

static void read_member(void *arg, struct bytes key, const struct json_token *value)
{
    struct reading *r = arg;
    for (size_t i = 0; i < ALL_FIELDS; i++) {
        if (!bytes_eq(key, bytes_str(FIELDS[i].name))) continue;
        r->valid &= ~(1U << i);
        if (read_value(&FIELDS[i], value, (char *)r->d + FIELDS[i].at)) r->valid |= 1U << i;
    }
}

static int parse(struct bytes json, size_t count, struct document *d, struct errmsg *em)
{
    struct reading r = {d, 0};
    *d = (struct document){.m.content.unleased_keys = -1};
    if (json.len > BACKUP_MANIFEST_BYTES_MAX) json = BYTES_EMPTY;
    const int rc = small_file_members(json, "the manifest", read_member, &r, em);
    if (rc < 0) return rc;
    d->m.lacks_branch = (r.valid & 1U << REQUIRED_FIELDS) == 0;
    for (size_t i = 0; i < count; i++) {
        if ((r.valid & 1U << i) != 0) continue;
        errmsg_set(em, "the manifest has no valid \"%s\"", FIELDS[i].name);
        return E_CORRUPT;
    }
    return 0;
}

int backup_manifest_parse(struct bytes json, struct backup_manifest *out, struct errmsg *em)
{
    struct document d;
    int rc = parse(json, REQUIRED_FIELDS, &d, em);
    if (rc < 0) return rc;
    struct backup_manifest named = d.m;
    backup_manifest_name_file(&named);
    if (strcmp(named.file, d.m.file) != 0) {
        errmsg_set(em, "the manifest's \"file\" does not match its time and sequence number");
        return E_CORRUPT;
    }
    *out = d.m;
    return 0;
}

int backup_content_parse(struct bytes json, struct backup_content *out, struct errmsg *em)
{
    struct document d;
    int rc = parse(json, CONTENT_FIELDS, &d, em);
    if (rc == 0) *out = d.m.content;
    return rc;
}
