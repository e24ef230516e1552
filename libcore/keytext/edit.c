/* A value as a file in an editor; see edit.h. */
#include "keytext/edit.h"

struct bytes keytext_edit_name(struct bytes key)
{
    size_t start = key.len;
    while (start > 0 && key.data[start - 1] != '/')
        start--;
    const size_t len = key.len - start;
    if (len == 0 || len > KEYTEXT_EDIT_NAME_BYTES_MAX) return bytes_str("value");
    const struct bytes name = bytes_of(key.data + start, len);
    const bool is_directory = bytes_eq(name, bytes_str(".")) || bytes_eq(name, bytes_str(".."));
    return is_directory ? bytes_str("value") : name;
}

static bool ends_with(struct bytes text, uint8_t last)
{
    return text.len > 0 && text.data[text.len - 1] == last;
}

/* Editors end a new line as the first one of the file ends. */
static bool has_crlf(struct bytes text)
{
    const uint8_t *end = text.len > 0 ? memchr(text.data, '\n', text.len) : NULL;
    return end != NULL && end > text.data && end[-1] == '\r';
}

static struct bytes without_line_end(struct bytes text, bool is_crlf)
{
    if (!ends_with(text, '\n')) return text;
    text.len--;
    if (is_crlf && ends_with(text, '\r')) text.len--;
    return text;
}

enum keytext_edit keytext_judge_edit(struct bytes old, struct bytes file, struct bytes *value)
{
    const struct bytes trimmed = without_line_end(file, has_crlf(old));
    *value = ends_with(old, '\n') ? file : trimmed;
    if (bytes_eq(*value, old)) return KEYTEXT_UNCHANGED;
    return trimmed.len == 0 ? KEYTEXT_EMPTIED : KEYTEXT_CHANGED;
}
