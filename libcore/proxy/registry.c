/* A registration is a JSON object whose "Metadata" is a string with another JSON object in it. */
#include "proxy/registry.h"

#include "base/json.h"
#include "base/json_write.h"

void proxy__put_registration(struct pb_writer *w, const char *url, const char *name)
{
    struct pb_writer metadata = proxy__writer(w->buf.alloc);
    struct json_writer inner = json_writer_of(&metadata.buf, JSON_ESCAPE_HTML);
    json_begin_object(&inner, NULL);
    json_put_str(&inner, "name", name);
    json_end_object(&inner);
    struct json_writer outer = json_writer_of(&w->buf, JSON_ESCAPE_HTML);
    json_begin_object(&outer, NULL);
    json_put_int(&outer, "Op", 0);
    json_put_str(&outer, "Addr", url);
    json_put_text(&outer, "Metadata", buf_bytes(&metadata.buf));
    json_end_object(&outer);
    if (w->rc == 0) w->rc = inner.rc < 0 ? inner.rc : outer.rc;
    buf_deinit(&metadata.buf);
}

void proxy__put_member(struct pb_writer *w, struct bytes url, struct bytes name)
{
    size_t mark = pb_begin(w, LIST_MEMBERS);
    if (name.len > 0) pb_add_bytes(w, MEMBER_NAME, name);
    pb_add_bytes(w, MEMBER_CLIENT_URLS, url);
    pb_end(w, mark);
}

/* Appends the string `name` of a JSON object, if it has one. */
static void put_string_of(struct pb_writer *out, struct bytes object, const char *name)
{
    struct json_reader r;
    struct json_token key;
    struct json_token value;
    json_init(&r, object);
    if (json_next(&r, &value) < 0 || value.kind != JSON_OBJECT) return;
    while (json_next(&r, &key) >= 0 && key.kind == JSON_KEY && json_next(&r, &value) >= 0) {
        if (value.kind == JSON_STRING && json_key_is(&key, name)) {
            out->rc = json_unquote(value.text, &out->buf);
            return;
        }
        if (json_skip(&r, &value) < 0) return;
    }
}

void proxy__put_registered(struct pb_writer *w, struct bytes value)
{
    enum { URL, METADATA, NAME, TEXTS };
    struct pb_writer texts[TEXTS];
    for (size_t i = 0; i < TEXTS; i++)
        texts[i] = proxy__writer(w->buf.alloc);
    put_string_of(&texts[URL], value, "Addr");
    put_string_of(&texts[METADATA], value, "Metadata");
    put_string_of(&texts[NAME], buf_bytes(&texts[METADATA].buf), "name");
    if (texts[URL].buf.len > 0)
        proxy__put_member(w, buf_bytes(&texts[URL].buf), buf_bytes(&texts[NAME].buf));
    for (size_t i = 0; i < TEXTS; i++) {
        if (w->rc == 0) w->rc = texts[i].rc;
        buf_deinit(&texts[i].buf);
    }
}
