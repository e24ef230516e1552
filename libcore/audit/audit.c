/* The lines of the audit log, and their way to the file. */
#include "audit/audit.h"

#include <stdatomic.h>

#include "base/err.h"
#include "base/json_write.h"
#include "base/secret.h"
#include "os/heap.h"
#include "os/log_queue.h"
#include "os/rfc3339.h"
#include "pb/describe.h"

enum {
    USER_BYTES_MAX = 256,
    REQUEST_BYTES_MAX = 4096,
    LINE_BYTES_MAX = 256 * 1024 /* above what the limits of the fields allow */
};

struct audit {
    const struct clock *clock;
    bool writes;
    struct log_output output;
    struct log_queue *queue;
    _Atomic uint64_t unmade; /* lines that never reached the queue */
};

static void put_request(const struct audit_record *r, struct json_writer *w)
{
    struct buf text;
    buf_init(&text, &os_heap, LINE_BYTES_MAX);
    if (pb_describe(r->type, r->request, REQUEST_BYTES_MAX, &text) == 0 && text.len > 0) {
        secret_hide_in_urls((char *)text.data, text.len);
        json_put_text(w, "request", buf_bytes(&text));
    }
    buf_deinit(&text);
}

static void put_fields(const struct audit *a, const struct audit_record *r, struct json_writer *w)
{
    static const char *const OUTCOMES[] = {[AUDIT_OK] = "ok",
                                           [AUDIT_DENIED] = "denied",
                                           [AUDIT_FAILED] = "failed",
                                           [AUDIT_UNKNOWN] = "unknown"};
    size_t user_len = r->user.len < USER_BYTES_MAX ? r->user.len : USER_BYTES_MAX;
    const int64_t now_us = a->clock->wall_ns(a->clock->arg) / 1000;
    json_put_str(w, "time", rfc3339_text(now_us, RFC3339_US).text);
    json_put_text(w, "user", bytes_of(r->user.data, user_len));
    json_put_str(w, "address", r->address != NULL ? r->address : "self");
    json_put_str(w, "method", r->method);
    json_begin_array(w, "keys");
    if (r->keys.len > 0) json_put_raw(w, NULL, r->keys);
    json_end_array(w);
    if (r->keys_omitted > 0) json_put_uint(w, "keys_omitted", r->keys_omitted);
    if (r->type != NULL) put_request(r, w);
    if (r->member != 0) json_put_hex(w, "member", r->member);
    json_put_str(w, "outcome", OUTCOMES[r->outcome]);
    if (r->outcome != AUDIT_OK && r->error != NULL) json_put_str(w, "error", r->error);
    json_put_int(w, "revision", r->revision);
}

/* Begins a line in `line`, which the caller frees. */
static struct json_writer begin_line(struct buf *line)
{
    buf_init(line, &os_heap, LINE_BYTES_MAX);
    struct json_writer w = json_writer_of(line, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    return w;
}

static int end_line(struct json_writer *w)
{
    json_end_object(w);
    json_end_line(w);
    return w->rc;
}

void audit_write(struct audit *a, const struct audit_record *r)
{
    struct buf line;
    struct json_writer w = begin_line(&line);
    put_fields(a, r, &w);
    if (end_line(&w) == 0) {
        log_queue_put(a->queue, LOG_INFO, buf_bytes(&line));
    } else {
        audit_drop(a);
    }
    buf_deinit(&line);
}

/* Marks the gap in the file itself, once it takes lines again. */
static void report_dropped(void *arg, const struct log_output *output, uint64_t count)
{
    struct buf line;
    struct json_writer w = begin_line(&line);
    put_fields(arg, &(struct audit_record){.method = "AuditGap", .outcome = AUDIT_FAILED}, &w);
    json_put_uint(&w, "dropped", count);
    if (end_line(&w) == 0) (void)log_output_write(output, LOG_WARN, buf_bytes(&line));
    buf_deinit(&line);
}

void audit_drop(struct audit *a)
{
    atomic_fetch_add(&a->unmade, 1);
}

uint64_t audit_dropped(struct audit *a)
{
    return a == NULL ? 0 : atomic_load(&a->unmade) + log_queue_lost(a->queue);
}

bool audit_wants_writes(const struct audit *a)
{
    return a->writes;
}

static struct log_output_opts output_of(const struct audit_opts *opts)
{
    return (struct log_output_opts){
        .rotation = opts->rotation, .clock = opts->clock, .owner_only = true};
}

int audit_check(const struct audit_opts *opts, const char *coming, struct errmsg *em)
{
    const struct log_output_opts output = output_of(opts);
    const int rc = log_output_check(opts->path, &output, coming, em);
    if (rc < 0) errmsg_prefix(em, "--audit-log");
    return rc;
}

int audit_open(const struct audit_opts *opts, struct audit **out, struct errmsg *em)
{
    const struct log_output_opts output = output_of(opts);
    struct audit *a = alloc_zero(&os_heap, sizeof *a);
    if (a == NULL) return E_NOMEM;
    a->clock = opts->clock;
    a->writes = opts->writes;
    int rc = log_output_open(opts->path, &output, &a->output, em);
    if (rc == 0) rc = log_queue_open(&a->output, report_dropped, a, &a->queue, em);
    if (rc < 0) {
        errmsg_prefix(em, "--audit-log");
        audit_close(a);
        return rc;
    }
    *out = a;
    return 0;
}

void audit_flush(struct audit *a)
{
    if (a != NULL) (void)log_queue_flush(a->queue);
}

void audit_close(struct audit *a)
{
    if (a == NULL || !log_queue_close(a->queue)) return; /* a stuck thread still uses `a` */
    log_output_close(&a->output);
    alloc_free(&os_heap, a, sizeof *a);
}
