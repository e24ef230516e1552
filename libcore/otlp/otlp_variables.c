/* Deployments label their spans with OTEL_RESOURCE_ATTRIBUTES, and name a tenant or log in at the
 * collector with OTEL_EXPORTER_OTLP_HEADERS. Upstream gets both from OpenTelemetry's library, which
 * also turns on TLS if other variables name a CA file, or a certificate and its key.
 *
 * Each of the two is a list of NAME=VALUE, separated by commas, with %HH escapes in the values. The
 * last item of a name wins, and a flag wins over a variable. So the flags are added first, the list
 * is read from its end, and a name that is already there is skipped. An item that cannot be used is
 * left out with a warning, which never shows it, since it may be a credential. */
#include <ctype.h>
#include <stdlib.h>

#include "base/text.h"
#include "base/url.h"
#include "otlp/variables_int.h"
#include "pb/wire.h"

/* Errors: E_INVAL the list is full. */
static int add_if_new(struct otlp_pairs *pairs, struct bytes name, struct bytes value)
{
    for (size_t i = 0; i < pairs->count; i++) {
        if (bytes_eq(pairs->items[i].name, name)) return 0;
    }
    if (pairs->count == CLIENT_METADATA_MAX) return E_INVAL;
    pairs->items[pairs->count++] = (struct client_field){name, value};
    return 0;
}

static struct bytes unescape(struct bytes text, uint8_t *to)
{
    size_t len = 0;
    for (size_t at = 0; at < text.len; at++) {
        const int escaped = url_escape_at(text, at);
        to[len++] = escaped < 0 ? text.data[at] : (uint8_t)escaped;
        if (escaped >= 0) at += 2;
    }
    return bytes_of(to, len);
}

/* Returns whether gRPC allows this metadata. */
static bool is_valid_header(struct bytes name, struct bytes value)
{
    for (size_t i = 0; i < name.len; i++) {
        if (!isalnum(name.data[i]) && strchr("-_.", name.data[i]) == NULL) return false;
    }
    for (size_t i = 0; i < value.len; i++) {
        if (!isprint(value.data[i])) return false;
    }
    return true;
}

/* Errors: E_INVAL the item cannot be used; E_NOMEM. */
static int add_item(struct otlp_pairs *pairs, struct bytes item, bool header, struct arena *arena)
{
    const uint8_t *equals = memchr(item.data, '=', item.len);
    if (equals == NULL || equals == item.data) return E_INVAL;
    uint8_t *copy = arena_new(arena, item.len);
    if (copy == NULL) return E_NOMEM;
    const size_t len = (size_t)(equals - item.data);
    for (size_t i = 0; i < len; i++)
        copy[i] = header ? (uint8_t)tolower(item.data[i]) : item.data[i];
    const struct bytes name = text_trim(bytes_of(copy, len));
    const struct bytes value =
        unescape(text_trim(bytes_of(equals + 1, item.len - len - 1)), copy + len);
    const bool valid = header ? is_valid_header(name, value)
                              : pb_utf8_valid(name) && pb_utf8_valid(value);
    return valid ? add_if_new(pairs, name, value) : E_INVAL;
}

static const char *value_of(const char *variable)
{
    const char *value = secure_getenv(variable);
    return value != NULL ? value : "";
}

static const char *first_set(const char *variable, const char *otherwise)
{
    return value_of(variable)[0] != '\0' ? variable : otherwise;
}

static int add_variable(struct otlp_pairs *pairs, const char *variable, bool headers,
                        struct arena *arena, const struct log *log)
{
    const char *list = value_of(variable);
    for (size_t end = strlen(list); end > 0;) {
        const char *comma = memrchr(list, ',', end);
        const size_t start = comma == NULL ? 0 : (size_t)(comma - list) + 1;
        const struct bytes item = text_trim(bytes_of(list + start, end - start));
        const int rc = item.len == 0 ? 0 : add_item(pairs, item, headers, arena);
        if (rc == E_NOMEM) return rc;
        if (rc < 0) {
            LOG(log, LOG_WARN, "ignoring an item of a tracing variable",
                LOGF_STR("variable", variable), LOGF_UINT("offset", start),
                LOGF_STR("advice", "write at most 30 items as NAME=VALUE, with printable values"));
        }
        end = start == 0 ? 0 : start - 1;
    }
    return 0;
}

int otlp__read_variables(const struct otlp_opts *opts, struct arena *arena,
                         struct otlp_pairs *attributes, struct otlp_pairs *headers)
{
    const char *of_headers =
        first_set("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS");
    int rc = add_if_new(attributes, bytes_str("service.name"), bytes_str(opts->service_name));
    if (rc == 0 && opts->instance_id[0] != '\0')
        rc = add_if_new(attributes, bytes_str("service.instance.id"), bytes_str(opts->instance_id));
    if (rc == 0) rc = add_variable(attributes, "OTEL_RESOURCE_ATTRIBUTES", false, arena, opts->log);
    return rc < 0 ? rc : add_variable(headers, of_headers, true, arena, opts->log);
}

struct tls_opts otlp__read_tls(void)
{
    const char *ca = value_of(
        first_set("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "OTEL_EXPORTER_OTLP_CERTIFICATE"));
    const char *cert = value_of(first_set("OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE",
                                          "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"));
    const char *key = value_of(
        first_set("OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY", "OTEL_EXPORTER_OTLP_CLIENT_KEY"));
    const bool has_own = cert[0] != '\0' && key[0] != '\0';
    return (struct tls_opts){.ca_file = ca[0] != '\0' ? ca : NULL,
                             .cert_file = has_own ? cert : NULL,
                             .key_file = has_own ? key : NULL,
                             .verify = ca[0] != '\0' || cert[0] != '\0' || key[0] != '\0'};
}
