/* File types by their magic numbers; see file_type.h. */
#include "base/file_type.h"

#include <strings.h>

#include "base/text.h"

static const struct {
    size_t offset;
    const char *magic;
    const char *text;
} TYPES[] = {
    {0, "\x1f\x8b", "gzip-compressed; decompress it first with gunzip"},
    {0, "\x28\xb5\x2f\xfd", "zstd-compressed; decompress it first with unzstd"},
    {0, "\3757zXZ", "xz-compressed; decompress it first with unxz"},
    {4, "1AY&SY", "bzip2-compressed; decompress it first with bunzip2"},
    {0, "PK\x03\x04", "a zip archive; extract it first with unzip"},
    {0, "PK\x05\x06", "an empty zip archive; get another copy"},
    {257, "ustar", "a tar archive; extract it first with tar -xf"},
};

static bool is_markup(struct bytes text)
{
    static const char *const TAGS[] = {"<!doctype", "<html", "<head", "<?xml"};
    if (text.len >= 3 && memcmp(text.data, "\xef\xbb\xbf", 3) == 0)
        text = bytes_of(text.data + 3, text.len - 3);
    text = text_trim(text);
    for (size_t i = 0; i < sizeof TAGS / sizeof *TAGS; i++) {
        size_t len = strlen(TAGS[i]);
        if (text.len >= len && strncasecmp((const char *)text.data, TAGS[i], len) == 0) return true;
    }
    return false;
}

const char *file_type_explain(struct bytes head)
{
    if (head.len == 0)
        return "empty; the command that wrote it probably failed, so get another copy";
    for (size_t i = 0; i < sizeof TYPES / sizeof *TYPES; i++) {
        size_t len = strlen(TYPES[i].magic);
        if (head.len < TYPES[i].offset + len) continue;
        if (memcmp(head.data + TYPES[i].offset, TYPES[i].magic, len) == 0) return TYPES[i].text;
    }
    return is_markup(head)
               ? "an HTML or XML page, probably the error of a download; download it again"
               : NULL;
}
