/* The plain HTTP endpoints: /version, /health, /livez, /readyz, /metrics.
 *
 * A check that needs the cluster's word (a linearizable read) waits like any other request; while it does, the request is
 * in the thread's list, where an aborted connection takes itself out. */
#include "rpc/rpc_int.h"

#include <stdio.h>
#include <strings.h>
#include <time.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/text.h"
#include "base/url.h"
#include "rpc/admit/away.h"
#include "rpc/rpc_http.h"
#include "rpc/transport/local.h"

enum { BODY_BYTES_MAX = 16 * 1024 * 1024, TARGET_BYTES_MAX = 4096, NS_PER_S = 1000000000 };

/* The checks of /livez and /readyz. */
enum check {
    CHECK_DATA_CORRUPTION,
    CHECK_SERIALIZABLE_READ,
    CHECK_LINEARIZABLE_READ,
    CHECK_NON_LEARNER
};

struct check_row {
    const char *name;
    bool live;
    bool ready;
};

static const struct check_row CHECK_ROWS[RPC_CHECKS] = {{"data_corruption", false, true},
                                                        {"serializable_read", true, true},
                                                        {"linearizable_read", false, true},
                                                        {"non_learner", false, true}};

const char *rpc_check_name(size_t check)
{
    ASSERT(check < RPC_CHECKS);
    return CHECK_ROWS[check].name;
}

bool rpc_check_in(enum rpc_probe probe, size_t check)
{
    ASSERT(check < RPC_CHECKS);
    return probe == RPC_PROBE_LIVEZ ? CHECK_ROWS[check].live : CHECK_ROWS[check].ready;
}

enum page { PAGE_HEALTH, PAGE_LIVEZ, PAGE_READYZ };

/* What is asked of a page. */
struct question {
    enum page page;
    struct bytes path;
    struct bytes query;
    int64_t start_ns;
};

/* A request that waits for a linearizable read. */
struct http_wait {
    struct rpc_wait wait; /* first */
    struct list link;     /* in http_waits */
    struct rpc_http_face *face;
    struct http1_conn *conn; /* NULL: it has gone, or has been answered */
    struct loop_timer *timer;
    struct question q;
    char origin[RPC_HTTP_ORIGIN_BYTES_MAX]; /* as in the answer */
    char text[TARGET_BYTES_MAX];            /* of q */
};

struct answer {
    struct rpc_http_face *face;
    struct http1_conn *conn;
    struct rpc_http_head *head;
};

/* --- answering ----------------------------------------------------------------------------------- */

void rpc_http_add(struct rpc_http_head *head, const char *name, struct bytes value)
{
    ASSERT(head->field_count < RPC_HTTP_FIELDS_MAX);
    head->fields[head->field_count++] = (struct http1_field){bytes_str(name), value};
}

static void add_field(struct answer *a, const char *name, const char *value)
{
    rpc_http_add(a->head, name, bytes_str(value));
}

/* By hand: what strftime() writes depends on the language. */
static void date_text(const struct clock *clock, char out[RPC_HTTP_DATE_BYTES_MAX])
{
    static const char DAYS[][4] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
    static const char MONTHS[][4] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                     "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    time_t seconds = (time_t)(clock->wall_ns(clock->arg) / NS_PER_S);
    /* Formatting takes a twentieth of a small request's time, so each thread keeps its last. */
    static _Thread_local struct {
        time_t seconds;
        char text[RPC_HTTP_DATE_BYTES_MAX];
    } last;
    struct tm tm;
    memcpy(out, last.text, sizeof last.text);
    if (seconds == last.seconds || gmtime_r(&seconds, &tm) == NULL) return;
    snprintf(out, RPC_HTTP_DATE_BYTES_MAX, "%s, %02u %s %04u %02u:%02u:%02u GMT",
             DAYS[tm.tm_wday % 7], (unsigned)tm.tm_mday % 100, MONTHS[tm.tm_mon % 12],
             ((unsigned)tm.tm_year + 1900) % 10000, (unsigned)tm.tm_hour % 100,
             (unsigned)tm.tm_min % 100, (unsigned)tm.tm_sec % 100);
    last.seconds = seconds;
    memcpy(last.text, out, sizeof last.text);
}

struct http1_response rpc_http_response(const struct rpc_thread *t, struct rpc_http_head *head,
                                        int status)
{
    date_text(t->member->clock, head->date);
    return (struct http1_response){.status = status,
                                   .fields = head->fields,
                                   .field_count = head->field_count,
                                   .date = head->date[0] != '\0' ? head->date : NULL};
}

void rpc_http_output(struct rpc_thread *t, struct http1_conn *conn)
{
    t->on_http_output(t->http_output_arg, conn);
}

static void send(struct answer *a, int status, struct bytes body)
{
    struct http1_response r = rpc_http_response(a->face->t, a->head, status);
    r.body = body;
    int rc = http1_respond(a->conn, &r);
    (void)rc; /* on error the connection is done, and its owner sees that */
    rpc_http_output(a->face->t, a->conn);
}

static void send_text(struct answer *a, int status, const char *body)
{
    add_field(a, "Content-Type", "text/plain; charset=utf-8");
    add_field(a, "X-Content-Type-Options", "nosniff");
    send(a, status, bytes_str(body));
}

/* Finds the origin that may read the response. Without --cors that is any, as in upstream, unless
 * a browser asks for data: it would hand that response to another page from its cache. */
static void find_origin(struct answer *a, const struct http1_request *req, bool is_public)
{
    const struct http1_names origins = a->face->t->member->pages.origins;
    const struct bytes origin = http1_request_get(req, "Origin");
    if (origins.count == 0 ? is_public || !http1_is_from_browser(req)
                           : strcmp(origins.items[0], "*") == 0) {
        memcpy(a->head->origin, "*", sizeof "*");
    } else if (origin.data != NULL && http1_lists_origin(origins, origin)) {
        snprintf(a->head->origin, sizeof a->head->origin, "%.*s", (int)origin.len,
                 (const char *)origin.data);
    }
}

static void add_cors(struct answer *a)
{
    if (a->head->origin[0] == '\0') return;
    add_field(a, "Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
    add_field(a, "Access-Control-Allow-Origin", a->head->origin);
    add_field(a, "Access-Control-Allow-Headers", "accept, content-type, authorization");
}

static void send_misdirected(struct answer *a, const struct http1_request *req)
{
    char body[1024];
    struct bytes host = http1_request_host(req);
    int len = (int)(host.len < 256 ? host.len : 256);
    snprintf(body, sizeof body,
             "\netcd received your request, but the Host header was unrecognized.\n\n"
             "To fix this, choose one of the following options:\n"
             "- Enable TLS, then any HTTPS request will be allowed.\n"
             "- Add the hostname you want to use to the whitelist in settings.\n"
             "  - e.g. etcd --host-whitelist \"%.*s\"\n\n"
             "This requirement has been added to help prevent \"DNS Rebinding\" attacks "
             "(CVE-2018-5702).\n\n",
             len, host.len == 0 ? "" : (const char *)host.data);
    send_text(a, 421, body);
}

/* --- query ---------------------------------------------------------------------------------------- */

/* Walks the values of `name` in a query; `*at` starts at 0. Values of interest here need no decoding. */
static bool query_next(struct bytes query, const char *name, size_t *at, struct bytes *value)
{
    size_t name_len = strlen(name);
    while (*at < query.len) {
        const uint8_t *start = query.data + *at;
        const uint8_t *end = memchr(start, '&', query.len - *at);
        size_t len = end == NULL ? query.len - *at : (size_t)(end - start);
        *at += len + 1;
        if (len < name_len || memcmp(start, name, name_len) != 0) continue;
        if (len > name_len && start[name_len] != '=') continue;
        size_t skip = len > name_len ? name_len + 1 : name_len;
        *value = bytes_of(start + skip, len - skip);
        return true;
    }
    return false;
}

static bool query_has(struct bytes query, const char *name, const char *value)
{
    size_t at = 0;
    struct bytes seen;
    while (query_next(query, name, &at, &seen)) {
        if (value == NULL || bytes_eq(seen, bytes_str(value))) return true;
    }
    return false;
}

/* --- the member's condition ------------------------------------------------------------------- */

/* A liveness probe leads to a restart, which cures no disk. Like an alarm, a full one still fails
 * /health. */
static bool asks_liveness(const struct question *q)
{
    return q->page == PAGE_LIVEZ ||
           (q->page == PAGE_HEALTH && query_has(q->query, "serializable", "true"));
}

/* Returns the first reason that fails the probe, or NULL. */
static const struct health_reason_row *failing_reason(const struct rpc_member *m,
                                                      const struct question *q)
{
    static const struct health_reason_row CATCHING_UP = {.text = RPC_CATCHING_UP_TEXT,
                                                         .check = "caught_up"};
    struct rpc_status s;
    m->status(m->arg, &s);
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        const struct health_reason_row *row = health_reason_row(r);
        if (!health_is_impaired_by(s.condition, r) || row->check == NULL) continue;
        if (asks_liveness(q) && (r != HEALTH_DISK_FULL || q->page == PAGE_LIVEZ)) continue;
        if (row->alarm != NULL && query_has(q->query, "exclude", row->alarm)) continue;
        if (!query_has(q->query, "exclude", row->check)) return row;
    }
    const bool only_behind = health_is_ready(s.condition) && rpc_is_catching_up(m);
    return only_behind && !asks_liveness(q) ? &CATCHING_UP : NULL;
}

/* Returns the text of the reason for which a client's read of that kind would be refused, or "". */
static const char *read_refusal(const struct rpc_thread *t, const struct question *q,
                                bool linearizable)
{
    const struct health_reason_row *row = failing_reason(t->member, q);
    if (row == NULL) return "";
    const enum rpc_state state = rpc_state(t);
    const bool refused = rpc_admit(state, rpc_method_find("etcdserverpb.KV", "Range")) < 0 ||
                         (linearizable && state != RPC_SERVING) || rpc_sends_away(t);
    return refused ? row->text : "";
}

/* --- /health -------------------------------------------------------------------------------------- */

static void send_health(struct answer *a, const char *reason)
{
    char body[512];
    bool good = reason[0] == '\0';
    struct rpc_health_counts *counts = a->face->t->member->health;
    atomic_fetch_add_explicit(good ? &counts->good : &counts->bad, 1, memory_order_relaxed);
    snprintf(body, sizeof body, "{\"health\":\"%s\",\"reason\":\"%s\"}%s", good ? "true" : "false",
             reason, good ? "" : "\n");
    if (!good) {
        send_text(a, 503, body);
        return;
    }
    add_field(a, "Content-Type", "text/plain; charset=utf-8");
    send(a, 200, bytes_str(body));
}

static const char *alarm_reason(const struct rpc_member *m, struct bytes query)
{
    const char *reason = "";
    struct alarms *alarms = m->alarms(m->arg);
    for (size_t i = 0; i < alarm_count(alarms) && reason[0] == '\0'; i++) {
        int32_t type = alarm_at(alarms, i).type;
        const char *name = rpc__alarm_name(type);
        if (name != NULL && query_has(query, "exclude", name)) continue;
        reason = type == ALARM_NOSPACE   ? "ALARM NOSPACE"
                 : type == ALARM_CORRUPT ? "ALARM CORRUPT"
                                         : "ALARM UNKNOWN";
    }
    alarm_unref(alarms);
    return reason;
}

/* Empty: only the read is left to be tried. */
static const char *health_reason(const struct rpc_member *m, const struct question *q,
                                 bool serializable)
{
    struct rpc_status s;
    m->status(m->arg, &s);
    const char *reason = alarm_reason(m, q->query);
    const struct health_reason_row *row = failing_reason(m, q);
    if (reason[0] == '\0' && row != NULL) reason = row->text;
    if (reason[0] == '\0' && !serializable && s.leader == 0) reason = "RAFT NO LEADER";
    return reason;
}

static void health_done(struct answer *a, int read_rc)
{
    char reason[256] = "";
    if (read_rc < 0) snprintf(reason, sizeof reason, "RANGE ERROR:%s", err_text(read_rc));
    send_health(a, reason);
}

/* --- /livez, /readyz ------------------------------------------------------------------------------- */

static const char *page_path(enum page page)
{
    return page == PAGE_LIVEZ ? "/livez" : "/readyz";
}

static bool check_wanted(const struct question *q, size_t i)
{
    const struct check_row *row = &CHECK_ROWS[i];
    if (q->page == PAGE_LIVEZ ? !row->live : !row->ready) return false;
    size_t base_len = strlen(page_path(q->page));
    if (q->path.len > base_len) {
        struct bytes one = bytes_of(q->path.data + base_len + 1, q->path.len - base_len - 1);
        return bytes_eq(one, bytes_str(row->name));
    }
    return !query_has(q->query, "exclude", row->name);
}

/* The path names the page or one of its checks. */
static bool check_path(enum page page, struct bytes path)
{
    struct bytes base = bytes_str(page_path(page));
    if (path.len < base.len || memcmp(path.data, base.data, base.len) != 0) return false;
    if (path.len == base.len) return true;
    if (path.data[base.len] != '/') return false;
    struct question one = {.page = page, .path = path};
    for (size_t i = 0; i < RPC_CHECKS; i++) {
        if (check_wanted(&one, i)) return true;
    }
    return false;
}

static const char *check_run(const struct rpc_thread *t, const struct question *q, enum check check,
                             int read_rc)
{
    const struct rpc_member *m = t->member;
    struct rpc_status s;
    m->status(m->arg, &s);
    if (check == CHECK_NON_LEARNER) return s.is_learner ? "not supported for learner" : "";
    if (check == CHECK_LINEARIZABLE_READ)
        return read_rc < 0 ? err_text(read_rc) : read_refusal(t, q, true);
    if (check == CHECK_SERIALIZABLE_READ) return read_refusal(t, q, false);
    /* Where upstream raises the alarm, this member steps aside. */
    if (health_is_closed(s.condition) && failing_reason(m, q) != NULL)
        return "its data cannot be trusted";
    struct alarms *alarms = m->alarms(m->arg);
    bool corrupt = alarm_has(alarms, ALARM_CORRUPT);
    alarm_unref(alarms);
    return corrupt ? "alarm activated: CORRUPT" : "";
}

static void count_check(const struct rpc_member *m, enum page page, size_t check, bool good)
{
    enum rpc_probe probe = page == PAGE_LIVEZ ? RPC_PROBE_LIVEZ : RPC_PROBE_READYZ;
    atomic_store(&m->health->check[probe][check].last, good);
    atomic_fetch_add_explicit(good ? &m->health->check[probe][check].ok
                                   : &m->health->check[probe][check].failed,
                              1, memory_order_relaxed);
}

/* Upstream has no such checks, so they are listed only when they fail, and have no paths. */
static const struct health_reason_row *disk_fault(const struct rpc_member *m,
                                                  const struct question *q)
{
    bool whole_page = q->page != PAGE_HEALTH && q->path.len == strlen(page_path(q->page));
    return whole_page ? failing_reason(m, q) : NULL;
}

static void checks_done(struct answer *a, const struct question *q, int read_rc)
{
    char body[2048];
    size_t len = 0;
    bool good = true;
    for (size_t i = 0; i < RPC_CHECKS; i++) {
        if (!check_wanted(q, i)) continue;
        const char *reason = check_run(a->face->t, q, (enum check)i, read_rc);
        int n = reason[0] == '\0'
                    ? snprintf(body + len, sizeof body - len, "[+]%s ok\n", CHECK_ROWS[i].name)
                    : snprintf(body + len, sizeof body - len, "[-]%s failed: %s\n",
                               CHECK_ROWS[i].name, reason);
        len += (size_t)n;
        count_check(a->face->t->member, q->page, i, reason[0] == '\0');
        good = good && reason[0] == '\0';
    }
    const struct health_reason_row *fault = disk_fault(a->face->t->member, q);
    if (fault != NULL) {
        len += (size_t)snprintf(body + len, sizeof body - len, "[-]%s failed: %s\n", fault->check,
                                fault->text);
        good = false;
    }
    if (good && !query_has(q->query, "verbose", NULL)) len = 0;
    snprintf(body + len, sizeof body - len, good ? "ok\n" : "\n");
    send_text(a, good ? 200 : 503, body);
}

/* --- waiting for a linearizable read ---------------------------------------------------------------- */

/* Each check that reads is a Range of upstream's. */
static void count_reads(struct answer *a, const struct question *q, int read_rc)
{
    if (q->page == PAGE_HEALTH || check_wanted(q, CHECK_LINEARIZABLE_READ))
        rpc__timed_check(a->face->t, q->start_ns, read_rc == 0);
    if (q->page != PAGE_HEALTH && check_wanted(q, CHECK_SERIALIZABLE_READ))
        rpc__timed_check(a->face->t, q->start_ns, true);
}

static void finish_page(struct answer *a, const struct question *q, int read_rc)
{
    count_reads(a, q, read_rc);
    if (q->page == PAGE_HEALTH) {
        health_done(a, read_rc);
    } else {
        checks_done(a, q, read_rc);
    }
}

static void answer_wait(struct http_wait *w, int read_rc)
{
    struct rpc_http_head head = {.field_count = 0};
    struct answer a = {.face = w->face, .conn = w->conn, .head = &head};
    if (w->conn == NULL) return;
    w->conn = NULL;
    memcpy(head.origin, w->origin, sizeof head.origin);
    add_cors(&a);
    finish_page(&a, &w->q, read_rc);
}

/* The timer is this thread's, so that the probe needs neither an actor nor a disk to answer. */
static void on_read_late(void *arg)
{
    answer_wait(arg, E_TIMEOUT);
}

static void on_read_done(struct task *task)
{
    struct http_wait *w = (struct http_wait *)(void *)task;
    struct rpc_thread *t = w->face->t;
    rpc__pending_add(t, -1);
    list_remove(&w->link);
    loop_timer_close(w->timer);
    answer_wait(w, w->wait.rc);
    grpc_pool_put(t->pool, w, sizeof *w);
}

static struct bytes keep(char *room, struct bytes text)
{
    if (text.len > 0) memcpy(room, text.data, text.len);
    return bytes_of(room, text.len);
}

static void read_then(struct answer *a, const struct question *q)
{
    struct rpc_thread *t = a->face->t;
    struct http_wait *w = grpc_pool_get(t->pool, sizeof *w);
    struct loop_timer *timer = NULL;
    if (w == NULL || loop_timer_open(t->loop, on_read_late, w, &timer) < 0) {
        if (w != NULL) grpc_pool_put(t->pool, w, sizeof *w);
        send_text(a, 503, "out of memory\n");
        return;
    }
    memset(w, 0, sizeof *w);
    w->timer = timer;
    loop_timer_start(timer, t->member->timeout_ms, 0);
    w->face = a->face;
    w->conn = a->conn;
    memcpy(w->origin, a->head->origin, sizeof w->origin);
    w->q = *q;
    w->q.path = keep(w->text, q->path);
    w->q.query = keep(w->text + q->path.len, q->query);
    w->wait.loop = t->loop;
    w->wait.task.run = on_read_done;
    list_push_back(&t->http_waits, &w->link);
    rpc__pending_add(t, 1);
    w->wait.ask = RPC_ASK_READ;
    w->wait.waiter.request_id = t->member->next_request_id(t->member->arg);
    rpc__chain(t, &w->wait);
}

static bool needs_read(const struct question *q)
{
    if (q->page == PAGE_HEALTH) return !query_has(q->query, "serializable", "true");
    return check_wanted(q, CHECK_LINEARIZABLE_READ);
}

static void serve_page(struct answer *a, enum page page, const struct http1_request *req)
{
    const struct rpc_member *m = a->face->t->member;
    if (req->target.len > TARGET_BYTES_MAX) {
        send_text(a, 414, "URI Too Long\n");
        return;
    }
    struct question q = {page, req->path, req->query, rpc__clock(a->face->t)};
    bool read = needs_read(&q);
    const char *reason = page == PAGE_HEALTH ? health_reason(m, &q, !read) : "";
    if (reason[0] != '\0') {
        send_health(a, reason);
    } else if (read && !node_reads_alone(m->node)) {
        /* A member that cannot write would only let the read time out. */
        if (disk_fault(m, &q) != NULL)
            finish_page(a, &q, E_STEPPED_ASIDE);
        else
            read_then(a, &q);
    } else {
        finish_page(a, &q, 0);
    }
}

/* --- /version, /metrics ----------------------------------------------------------------------- */

static void serve_version(struct answer *a)
{
    char body[RPC_VERSION_JSON_BYTES];
    add_field(a, "Content-Type", "application/json");
    send(a, 200, rpc_version_json(a->face->t->member, body));
}

static void send_buffer(struct answer *a, const char *type, struct buf *body, int rc)
{
    if (rc < 0) {
        send_text(a, 500, "out of memory\n");
        return;
    }
    add_field(a, "Content-Type", type);
    send(a, 200, buf_bytes(body));
}

/* Takes the next word of a header's list, without blanks; false at the end. */
static bool list_next(struct bytes *list, struct bytes *word)
{
    if (list->len == 0) return false;
    const uint8_t *comma = memchr(list->data, ',', list->len);
    size_t len = comma == NULL ? list->len : (size_t)(comma - list->data);
    size_t used = comma == NULL ? len : len + 1;
    *word = bytes_of(list->data, len);
    *list = bytes_of(list->data + used, list->len - used);
    while (word->len > 0 && word->data[0] == ' ')
        *word = bytes_of(word->data + 1, word->len - 1);
    while (word->len > 0 && word->data[word->len - 1] == ' ')
        word->len--;
    return true;
}

/* "gzip" alone or with a weight other than 0. */
static bool takes_gzip(const struct http1_request *req)
{
    struct bytes list = http1_request_get(req, "Accept-Encoding");
    struct bytes word;
    while (list_next(&list, &word)) {
        if (word.len < 4 || strncasecmp((const char *)word.data, "gzip", 4) != 0) continue;
        if (word.len == 4) return true;
        for (size_t i = 5; i < word.len && word.data[4] == ';'; i++) {
            if (word.data[i] >= '1' && word.data[i] <= '9') return true;
        }
    }
    return false;
}

static void send_metrics(struct answer *a, const struct http1_request *req, struct buf *body)
{
    struct rpc_thread *t = a->face->t;
    struct buf zipped;
    buf_init(&zipped, t->alloc, BODY_BYTES_MAX);
    bool zip = takes_gzip(req) && grpc_gzip(t->pool, buf_bytes(body), &zipped) == 0;
    if (zip) add_field(a, "Content-Encoding", "gzip");
    send_buffer(a, "text/plain; version=0.0.4; charset=utf-8; escaping=underscores",
                zip ? &zipped : body, 0);
    buf_deinit(&zipped);
}

static void serve_metrics(struct answer *a, const struct http1_request *req)
{
    struct rpc_thread *t = a->face->t;
    struct buf body;
    buf_init(&body, t->alloc, BODY_BYTES_MAX);
    if (t->member->metrics(t->member->arg, &body) < 0) {
        send_text(a, 500, "out of memory\n");
    } else {
        send_metrics(a, req, &body);
    }
    buf_deinit(&body);
}

static void serve_vars(struct answer *a)
{
    struct rpc_thread *t = a->face->t;
    struct buf body;
    buf_init(&body, t->alloc, BODY_BYTES_MAX);
    int rc = t->member->vars(t->member->arg, &body);
    send_buffer(a, "application/json; charset=utf-8", &body, rc);
    buf_deinit(&body);
}

/* --- routing --------------------------------------------------------------------------------------- */

static bool is_get(const struct http1_request *req)
{
    return bytes_eq(req->method, bytes_str("GET"));
}

static void refuse_method(struct answer *a)
{
    add_field(a, "Allow", "GET");
    send_text(a, 405, "Method Not Allowed\n");
}

enum target {
    TARGET_NONE,
    TARGET_VERSION,
    TARGET_METRICS,
    TARGET_VARS,
    TARGET_HEALTH,
    TARGET_LIVEZ,
    TARGET_READYZ
};

/* What a path means on a listener of this kind. */
static enum target find_target(enum rpc_http_kind kind, struct bytes path)
{
    if (bytes_eq(path, bytes_str("/version")))
        return kind != RPC_HTTP_METRICS ? TARGET_VERSION : TARGET_NONE;
    if (bytes_eq(path, bytes_str("/metrics"))) return TARGET_METRICS;
    if (bytes_eq(path, bytes_str("/health"))) return TARGET_HEALTH;
    if (bytes_eq(path, bytes_str("/debug/vars")))
        return kind == RPC_HTTP_CLIENT ? TARGET_VARS : TARGET_NONE;
    if (check_path(PAGE_LIVEZ, path)) return TARGET_LIVEZ;
    return check_path(PAGE_READYZ, path) ? TARGET_READYZ : TARGET_NONE;
}

/* Writes `path` without empty, "." and ".." parts; at most one byte more than it has. */
static size_t clean_path(struct bytes path, char *out)
{
    size_t len = 0;
    size_t part = 0;
    for (size_t at = 0; at < path.len; at += part + 1) {
        const char *from = (const char *)path.data + at;
        const char *slash = memchr(from, '/', path.len - at);
        part = slash == NULL ? path.len - at : (size_t)(slash - from);
        if (part == 2 && memcmp(from, "..", 2) == 0) {
            while (len > 0 && out[--len] != '/') {}
        } else if (part > 0 && (part > 1 || from[0] != '.')) {
            out[len++] = '/';
            memcpy(out + len, from, part);
            len += part;
        }
    }
    if (len == 0 || path.data[path.len - 1] == '/') out[len++] = '/';
    return len;
}

/* Returns whether upstream shows a part of Go's runtime at `path`. */
static bool is_go_debug(const struct answer *a, struct bytes path)
{
    struct bytes root = bytes_str("/debug/pprof");
    if (a->face->kind != RPC_HTTP_CLIENT) return false;
    if (bytes_eq(path, bytes_str("/debug/requests")) || bytes_eq(path, bytes_str("/debug/events")))
        return true;
    if (!a->face->t->member->pprof) return false;
    return path.len >= root.len && bytes_eq(bytes_of(path.data, root.len), root);
}

/* A path like //health, which an address with a slash at its end easily makes, leads to the one that was meant. */
static void serve_none(struct answer *a, const struct http1_request *req)
{
    char clean[TARGET_BYTES_MAX + 2];
    if (is_go_debug(a, req->path)) {
        send_text(a, 501,
                  "this server has no Go runtime; profile it with `perf record -g -p PID`\n");
        return;
    }
    size_t len = req->target.len > TARGET_BYTES_MAX ? 0 : clean_path(req->path, clean);
    if (len == 0 || bytes_eq(bytes_of(clean, len), req->path)) {
        send_text(a, 404, "404 page not found\n");
        return;
    }
    snprintf(clean + len, sizeof clean - len, "%s%.*s", req->query.len > 0 ? "?" : "",
             (int)req->query.len, req->query.len > 0 ? (const char *)req->query.data : "");
    add_field(a, "Location", clean);
    send(a, 307, BYTES_EMPTY);
}

static void route(struct answer *a, const struct http1_request *req)
{
    enum target target = find_target(a->face->kind, req->path);
    bool any_method = target == TARGET_NONE || target == TARGET_METRICS;
    if (!any_method && !is_get(req)) {
        refuse_method(a);
        return;
    }
    switch (target) {
    case TARGET_NONE: serve_none(a, req); break;
    case TARGET_VERSION: serve_version(a); break;
    case TARGET_METRICS: serve_metrics(a, req); break;
    case TARGET_VARS: serve_vars(a); break;
    case TARGET_HEALTH: serve_page(a, PAGE_HEALTH, req); break;
    case TARGET_LIVEZ: serve_page(a, PAGE_LIVEZ, req); break;
    case TARGET_READYZ: serve_page(a, PAGE_READYZ, req); break;
    }
}

/* Returns whether `path` is that of a health check or of the metrics, which reveal no keys. */
static bool is_public(struct bytes path)
{
    return find_target(RPC_HTTP_METRICS, path) != TARGET_NONE;
}

/* A whitelist binds every client without TLS, as in upstream. */
static enum http1_page_verdict check_page(const struct http1_pages *pages,
                                          const struct http1_request *req, bool tls)
{
    if (!tls && pages->hosts.count > 0 && !http1_lists_host(pages->hosts, http1_request_host(req)))
        return HTTP1_PAGE_REBOUND;
    return is_public(req->path) ? HTTP1_PAGE_ALLOWED : http1_check_page(pages, req, tls);
}

bool rpc_http_admit(struct rpc_thread *t, struct http1_conn *conn, const struct http1_request *req,
                    struct rpc_http_head *head)
{
    struct answer a = {.face = &t->http[RPC_HTTP_CLIENT], .conn = conn, .head = head};
    switch (check_page(&t->member->pages, req, http1_conn_identity(conn).tls)) {
    case HTTP1_PAGE_ALLOWED: break;
    case HTTP1_PAGE_REBOUND: send_misdirected(&a, req); return false;
    case HTTP1_PAGE_FOREIGN:
        send_text(&a, 403,
                  "the request's Origin is another site; to allow it, list it in --cors\n");
        return false;
    }
    find_origin(&a, req, is_public(req->path));
    add_cors(&a);
    if (!bytes_eq(req->method, bytes_str("OPTIONS"))) return true;
    send(&a, 200, BYTES_EMPTY);
    return false;
}

static void on_request(void *arg, struct http1_conn *conn, const struct http1_request *req)
{
    struct rpc_http_face *face = arg;
    struct rpc_http_head head = {.field_count = 0};
    struct answer a = {.face = face, .conn = conn, .head = &head};
    if (face->kind == RPC_HTTP_CLIENT && !rpc_http_admit(face->t, conn, req, &head)) return;
    route(&a, req);
}

static void on_abort(void *arg, struct http1_conn *conn)
{
    struct rpc_http_face *face = arg;
    for (struct list *at = face->t->http_waits.next; at != &face->t->http_waits; at = at->next) {
        struct http_wait *w =
            (struct http_wait *)(void *)((char *)at - offsetof(struct http_wait, link));
        if (w->conn == conn) w->conn = NULL;
    }
}

void rpc__http_init(struct rpc_thread *t)
{
    for (int kind = 0; kind < RPC_HTTP_KINDS; kind++) {
        struct rpc_http_face *face = &t->http[kind];
        face->t = t;
        face->kind = (enum rpc_http_kind)kind;
        face->handler =
            (struct http1_handler){.arg = face, .on_request = on_request, .on_abort = on_abort};
    }
}

const struct http1_handler *rpc_thread_http(struct rpc_thread *t, enum rpc_http_kind kind)
{
    ASSERT(kind < RPC_HTTP_KINDS);
    return &t->http[kind].handler;
}

void rpc_thread_on_http_output(struct rpc_thread *t,
                               void (*on_http_output)(void *arg, struct http1_conn *c), void *arg)
{
    t->on_http_output = on_http_output;
    t->http_output_arg = arg;
}
