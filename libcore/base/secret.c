/* See secret.h. */
#include "base/secret.h"

#include <string.h>

#define AFTER_SCHEME "://"

enum {
    AFTER_SCHEME_BYTES = sizeof AFTER_SCHEME - 1,
    ADDRESS_BYTES_MAX = 512 /* without a scheme; it bounds the work for a long list */
};

static bool ends_scheme(const char *text, size_t len, size_t at)
{
    return text[at] == ':' && len - at >= AFTER_SCHEME_BYTES &&
           memcmp(text + at, AFTER_SCHEME, AFTER_SCHEME_BYTES) == 0;
}

/* Returns whether `text`, which follows a colon, starts with a port and the end of an address. */
static bool is_port(const char *text, size_t len)
{
    size_t digits = 0;
    while (digits < len && text[digits] >= '0' && text[digits] <= '9')
        digits++;
    return digits > 0 && digits < len && (text[digits] == '/' || text[digits] == ',');
}

/* Handles the URL whose authority starts `text`, and returns its length. A password may contain
 * what it should have escaped, such as a slash or an @, so it extends to the last @. */
static size_t hide_in_url(char *text, size_t len)
{
    size_t end = 0;
    size_t last_at = 0;
    for (; end < len && (uint8_t)text[end] > ' ' && !ends_scheme(text, len, end); end++) {
        if (text[end] == '"' && (end == 0 || text[end - 1] != '\\')) break;
        if (text[end] == '@') last_at = end;
    }
    char *colon = last_at == 0 || text[0] == '[' ? NULL : memchr(text, ':', last_at);
    if (colon == NULL) return end;
    const size_t secret_len = (size_t)(text + last_at - colon) - 1;
    if (!is_port(colon + 1, secret_len)) memset(colon + 1, 'x', secret_len);
    return end;
}

void secret_hide_in_urls(char *text, size_t len)
{
    if (len == 0 || memchr(text, '@', len) == NULL) return;
    for (size_t at = 0; at < len;) {
        if (ends_scheme(text, len, at)) {
            at += AFTER_SCHEME_BYTES;
            at += hide_in_url(text + at, len - at);
        } else {
            at++;
        }
    }
}

static void hide_all(char *word)
{
    memset(word, 'x', strlen(word));
}

void secret_hide_after_colon(char *word)
{
    char *colon = strchr(word, ':');
    if (colon != NULL) hide_all(colon + 1);
}

static bool ends_with(struct bytes name, const char *end)
{
    const size_t len = strlen(end);
    return name.len >= len && memcmp(name.data + name.len - len, end, len) == 0;
}

/* `given` is the intact copy of `shown[0]`, which may have been overwritten as a value. */
static void hide_value(const char *given, char **shown)
{
    if (given[0] != '-') return;
    const size_t len = strcspn(given, "=");
    const size_t dashes = strspn(given, "-");
    const struct bytes name = bytes_of(given + dashes, len - dashes);
    char *value = given[len] == '=' ? shown[0] + len + 1 : shown[1];
    if (value == NULL || ends_with(name, "no-password")) return;
    if (ends_with(name, "password") || ends_with(name, "-auth-token") ||
        ends_with(name, "-jwt-token")) {
        hide_all(value);
    } else if (ends_with(name, "user")) {
        secret_hide_after_colon(value);
    }
}

/* An endpoint needs no scheme, so each item of a list may be USER:PASSWORD@HOST. */
static void hide_in_addresses(char *word)
{
    const size_t len = strlen(word);
    for (size_t at = 0; at < len; at += strcspn(word + at, ",") + 1)
        (void)hide_in_url(word + at, len - at < ADDRESS_BYTES_MAX ? len - at : ADDRESS_BYTES_MAX);
}

char **secret_hide_arguments(struct arena *arena, char **argv)
{
    size_t count = 0;
    while (argv[count] != NULL)
        count++;
    char **copy = arena_zero(arena, (count + 1) * sizeof(char *));
    for (size_t i = 0; copy != NULL && i < count; i++) {
        const size_t bytes = strlen(argv[i]) + 1;
        copy[i] = arena_new(arena, bytes);
        if (copy[i] == NULL) return NULL;
        memcpy(copy[i], argv[i], bytes);
    }
    for (size_t i = 1; copy != NULL && i < count; i++) {
        hide_value(copy[i], argv + i);
        secret_hide_in_urls(argv[i], strlen(argv[i]));
        hide_in_addresses(argv[i]);
    }
    return copy;
}
