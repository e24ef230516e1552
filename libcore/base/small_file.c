/* The formats and unknown fields of small files; see small_file.h. */
#include "base/small_file.h"

#include <inttypes.h>

#include "base/err.h"
#include "base/text.h"

static const char FORMAT_WORD[] = "format ";

/* Other text than a number is damage, which the file's own reader judges. */
static int check_format(struct bytes number, const char *name, struct errmsg *em)
{
    uint64_t format = 0;
    if (text_parse_uint(number, 10, &format, NULL) < 0 || format <= SMALL_FILE_FORMAT) return 0;
    errmsg_set(em, "%s has format %" PRIu64 "; use a later release", name, format);
    return E_UNSUPPORTED;
}

struct bytes small_file_line(struct bytes text)
{
    const uint8_t *end = text.len == 0 ? NULL : memchr(text.data, '\n', text.len);
    return end == NULL ? text : bytes_of(text.data, (size_t)(end - text.data) + 1);
}

int small_file_check(struct bytes head, const char *name, struct errmsg *em)
{
    const struct bytes line = small_file_line(head);
    const size_t at = sizeof FORMAT_WORD - 1;
    if (line.len < at || memcmp(line.data, FORMAT_WORD, at) != 0) return 0;
    return check_format(text_trim(bytes_of(line.data + at, line.len - at)), name, em);
}

static int not_an_object(const char *name, struct errmsg *em)
{
    errmsg_set(em, "%s is not a JSON object", name);
    return E_CORRUPT;
}

int small_file_members(struct bytes json, const char *name, small_file_member_fn member, void *arg,
                       struct errmsg *em)
{
    struct json_reader r;
    struct json_token key;
    struct json_token value;
    struct bytes format = BYTES_EMPTY;
    json_init(&r, json);
    if (json_next(&r, &key) < 0 || key.kind != JSON_OBJECT) return not_an_object(name, em);
    for (;;) {
        if (json_next(&r, &key) < 0) return not_an_object(name, em);
        if (key.kind != JSON_KEY) break;
        if (json_next(&r, &value) < 0 || json_skip(&r, &value) < 0) return not_an_object(name, em);
        if (bytes_eq(key.text, bytes_str("format")) && value.kind == JSON_NUMBER)
            format = value.text;
        member(arg, key.text, &value);
    }
    return json_next(&r, &key) < 0 ? not_an_object(name, em) : check_format(format, name, em);
}
