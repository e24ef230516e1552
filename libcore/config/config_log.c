/* Where log lines go, and what becomes of a file of them: --log-rotation-config-json, with Go's words for what is wrong. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/json.h"
#include "config/config.h"
#include "config/ineffective.h"
#include "os/log.h"

enum { ROTATION_MB_MAX = 1 << 30, ROTATION_COUNT_MAX = INT32_MAX };

static bool list_has(const struct config_list *list, const char *word)
{
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->items[i], word) == 0) return true;
    }
    return false;
}

static bool is_stream(const char *output)
{
    return strcmp(output, "default") == 0 || strcmp(output, "stderr") == 0 ||
           strcmp(output, "stdout") == 0;
}

static int check_words(const struct config *c, struct errmsg *em)
{
    enum log_level level;
    bool known_form = strcmp(c->log_format, "json") == 0 || strcmp(c->log_format, "console") == 0;
    if (strcmp(c->logger, "capnslog") == 0) {
        errmsg_set(em, "--logger=capnslog is removed in v3.5");
    } else if (strcmp(c->logger, "zap") != 0) {
        errmsg_set(em, "unknown logger option \"%s\"", c->logger);
    } else if (os_log_level_parse(c->log_level, &level) < 0) {
        errmsg_set(em, "unrecognized level: \"%s\"", c->log_level);
    } else if (!known_form) {
        errmsg_set(em, "unknown log format: %s, supported values json, console", c->log_format);
    } else if (c->log_outputs.count > 1 && list_has(&c->log_outputs, "default")) {
        errmsg_set(em, "multi logoutput for \"default\" is not supported yet");
    } else if (c->log_outputs.count > 1 && list_has(&c->log_outputs, "systemd/journal")) {
        errmsg_set(em, "systemd/journal cannot be combined with other --log-outputs");
    } else if (list_has(&c->log_outputs, "")) {
        errmsg_set(em, "open sink \"\": open : no such file or directory");
    } else {
        return 0;
    }
    return E_CONFIG;
}

static int check_audit(const struct config *c, struct errmsg *em)
{
    if (c->audit_writes && c->audit_log[0] == '\0') {
        errmsg_set(em, "--audit-writes needs a file; give --audit-log");
    } else if (c->enable_log_rotation && list_has(&c->log_outputs, c->audit_log) &&
               !is_stream(c->audit_log)) {
        errmsg_set(em, "--audit-log is also in --log-outputs; give it a file of its own");
    } else {
        return 0;
    }
    return E_CONFIG;
}

/* --- rotation --------------------------------------------------------------------------------- */

static int bad_json(const struct json_reader *r, size_t len, struct errmsg *em)
{
    if (json_offset(r) >= len) {
        errmsg_set(em, "improperly formatted log rotation config: unexpected end of JSON input");
    } else {
        errmsg_set(em, "improperly formatted log rotation config: invalid JSON at byte %zu",
                   json_offset(r));
    }
    return E_CONFIG;
}

static int bad_kind(const struct json_token *t, const char *name, const char *kind,
                    struct errmsg *em)
{
    static const char *const KINDS[] = {"",      "null",  "bool",   "number", "string",
                                        "array", "array", "object", "object", ""};
    errmsg_set(em,
               "invalid log rotation config: json: cannot unmarshal %s into field %s of type %s",
               KINDS[t->kind], name, kind);
    return E_CONFIG;
}

static int take_bool(const struct json_token *t, const char *name, bool *out, struct errmsg *em)
{
    if (t->kind == JSON_NULL) return 0;
    if (t->kind != JSON_BOOL) return bad_kind(t, name, "bool", em);
    *out = t->truth;
    return 0;
}

static int take_count(const struct json_token *t, const char *name, uint64_t max, uint64_t *out,
                      struct errmsg *em)
{
    if (t->kind == JSON_NULL) return 0;
    if (t->kind != JSON_NUMBER || json_uint(t, out) < 0) return bad_kind(t, name, "int", em);
    if (*out <= max) return 0;
    errmsg_set(em, "invalid log rotation config: %s is larger than %" PRIu64, name, max);
    return E_CONFIG;
}

struct rotation_numbers {
    uint64_t max_mb;
    uint64_t max_age_days;
    uint64_t max_backups;
};

/* One member of the object; others are passed over, as Go does. */
static int take_member(struct json_reader *r, const struct json_token *key,
                       struct rotation_numbers *n, struct log_rotation *out, struct errmsg *em)
{
    struct json_token value;
    int rc = json_next(r, &value);
    if (rc < 0) return rc;
    if (json_key_is(key, "maxsize"))
        return take_count(&value, "maxsize", ROTATION_MB_MAX, &n->max_mb, em);
    if (json_key_is(key, "maxage"))
        return take_count(&value, "maxage", ROTATION_COUNT_MAX, &n->max_age_days, em);
    if (json_key_is(key, "maxbackups"))
        return take_count(&value, "maxbackups", ROTATION_COUNT_MAX, &n->max_backups, em);
    if (json_key_is(key, "localtime")) return take_bool(&value, "localtime", &out->local_time, em);
    if (json_key_is(key, "compress")) return take_bool(&value, "compress", &out->compress, em);
    return json_skip(r, &value);
}

static int take_object(struct json_reader *r, struct rotation_numbers *n, struct log_rotation *out,
                       struct errmsg *em)
{
    struct json_token t;
    int rc = json_next(r, &t);
    if (rc == 0 && t.kind != JSON_OBJECT) return bad_kind(&t, "config", "object", em);
    if (rc == 0) rc = json_next(r, &t);
    while (rc == 0 && t.kind == JSON_KEY) {
        rc = take_member(r, &t, n, out, em);
        if (rc == 0) rc = json_next(r, &t);
    }
    return rc == 0 ? json_next(r, &t) : rc; /* nothing may follow */
}

int config_log_rotation(const struct config *c, struct log_rotation *out, struct errmsg *em)
{
    struct json_reader r;
    struct rotation_numbers n = {0};
    struct bytes text = bytes_str(c->log_rotation_config_json);
    *out = (struct log_rotation){0};
    json_init(&r, text);
    int rc = take_object(&r, &n, out, em);
    if (rc == E_INVAL || rc == E_TOOBIG) return bad_json(&r, text.len, em);
    if (rc < 0) return rc;
    out->max_bytes = n.max_mb == 0 ? LOG_ROTATION_BYTES_DEFAULT : n.max_mb << 20;
    out->max_age_days = (uint32_t)n.max_age_days;
    out->max_backups = (uint32_t)n.max_backups;
    return 0;
}

size_t config__log_file_count(const struct config *c)
{
    size_t files = 0;
    for (size_t i = 0; i < c->log_outputs.count; i++)
        files += is_stream(c->log_outputs.items[i]) ? 0 : 1;
    return files;
}

static int check_rotation(const struct config *c, struct errmsg *em)
{
    const size_t files = config__log_file_count(c);
    if (files > 1 || (files == 0 && c->log_outputs.count == 1 && c->audit_log[0] == '\0')) {
        errmsg_set(em, "--log-outputs requires a single file path when --enable-log-rotation is "
                       "set");
        return E_CONFIG;
    }
    struct log_rotation ignored;
    return config_log_rotation(c, &ignored, em);
}

int config__check_log(const struct config *c, struct errmsg *em)
{
    int rc = check_words(c, em);
    if (rc == 0) rc = check_audit(c, em);
    return rc == 0 && c->enable_log_rotation ? check_rotation(c, em) : rc;
}
