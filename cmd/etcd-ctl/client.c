/* From settings to a client, and one call of it. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/log.h"
#include "base/secret.h"
#include "base/text.h"
#include "cli/env.h"
#include "cli/strict.h"
#include "client/call.h"
#include "client/endpoint.h"
#include "ctl.h"
#include "discovery/endpoints.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/thread.h"
#include "pb/pack.h"
#include "settings/context.h"
#include "settings/format.h"
#include "tls/tls.h"

enum { LINE_BYTES_MAX = 64 * 1024, GRACE_S = 2 };

static const char ENV_PREFIX[] = CTL_ENV_PREFIX;

/* --- environment ------------------------------------------------------------------------------------- */

/* Most of upstream's commands never read this variable, so scripts work there with a value that
 * would end every command at once. */
static bool is_spent_timeout(const char *variable)
{
    static const char NAME[] = "ETCDCTL_COMMAND_TIMEOUT=";
    int64_t ns = 0;
    return strncmp(variable, NAME, strlen(NAME)) == 0 &&
           cli_parse_duration(bytes_str(variable + strlen(NAME)), &ns, NULL) == 0 && ns <= 0;
}

/* Returns the environment, without what --endpoints or --context replaces and without a timeout
 * that is not positive; NULL without memory. */
static char *const *effective_environment(struct ctl *ctl, struct cli_call *call)
{
    static const char NAME[] = "ETCDCTL_ENDPOINTS=";
    size_t count = 0;
    const bool has_context = ctl_flag_given(call, "context");
    const bool has_endpoints = has_context || ctl_flag_given(call, "endpoints");
    while (environ[count] != NULL)
        count++;
    char **kept = arena_zero(&ctl->arena, (count + 1) * sizeof *kept);
    for (size_t i = 0, n = 0; kept != NULL && i < count; i++) {
        if (has_context && context_hides(environ[i])) continue;
        if (is_spent_timeout(environ[i])) continue;
        if (!has_endpoints || strncmp(environ[i], NAME, strlen(NAME)) != 0) {
            kept[n++] = environ[i];
        } else if (environ[i][strlen(NAME)] != '\0') {
            cli_warn(&ctl->err, "--endpoints overrides ETCDCTL_ENDPOINTS");
        }
    }
    return kept;
}

static int apply_environment(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    struct errmsg name = {""};
    char *const *variables = effective_environment(ctl, call);
    if (variables == NULL) return cli_fail_rc(em, E_NOMEM);
    /* The command's own flags have no variables; its group's and the program's have. */
    int rc = cli_env_apply(&call->flags, CLI_OF_GROUP, ENV_PREFIX, variables, &name);
    if (rc == 0) rc = cli_env_apply(&call->flags, CLI_OF_PROGRAM, ENV_PREFIX, variables, &name);
    if (rc == E_EXIST) {
        struct json_writer w = cli_json_begin(&ctl->err);
        json_put_str(&w, "level", "fatal");
        json_put_str(&w, "msg",
                     "conflicting environment variable is shadowed by corresponding command-line "
                     "flag (either unset environment variable or disable flag))");
        json_put_str(&w, "environment-variable", name.text);
        cli_json_end(&ctl->err, &w);
        errmsg_set(&ctl->cause, "%.64s is set, and so is its flag; use only one of them",
                   name.text);
        return CLI_ERROR;
    }
    if (rc == E_INVAL) return cli_fail(em, CLI_ERROR, "%s", name.text);
    return rc < 0 ? cli_fail_rc(em, rc) : CLI_OK;
}

static void put_value(struct cli_out *to, const struct cli_table *t, const struct cli_flag *row)
{
    const char *at = (const char *)t->values + row->at;
    switch (row->kind) {
    case CLI_BOOL: cli_put(to, *(const bool *)at ? "true" : "false"); return;
    case CLI_INT: cli_printf(to, "%lld", (long long)*(const int64_t *)(const void *)at); return;
    case CLI_STRING: cli_put_bytes(to, *(const struct bytes *)(const void *)at); return;
    case CLI_DURATION: {
        char text[TEXT_DURATION_BYTES_MAX];
        (void)text_duration(*(const int64_t *)(const void *)at, text);
        cli_put(to, text);
        return;
    }
    case CLI_LIST: {
        const struct cli_words *list = (const struct cli_words *)(const void *)at;
        cli_put(to, "[");
        for (size_t i = 0; i < list->count; i++) {
            cli_put(to, i == 0 ? "" : ",");
            cli_put_bytes(to, list->items[i]);
        }
        cli_put(to, "]");
        return;
    }
    }
}

static bool is_secret(const struct ctl *ctl, const char *flag)
{
    if (strcmp(flag, "user") == 0)
        return ctl->globals.user.len > 0 &&
               memchr(ctl->globals.user.data, ':', ctl->globals.user.len) != NULL;
    return strcmp(flag, "password") == 0 || strcmp(flag, "auth-jwt-token") == 0;
}

static void show_settings(struct ctl *ctl, const struct cli_call *call)
{
    for (size_t k = CLI_OF_GROUP; k <= CLI_OF_PROGRAM; k++) {
        const struct cli_table *t = &call->flags.tables[k];
        for (size_t i = 0; i < t->count; i++) {
            char name[CLI_ENV_BYTES_MAX];
            cli_env_name(ENV_PREFIX, t->rows[i].name, name);
            bool secret = is_secret(ctl, t->rows[i].name);
            cli_printf(&ctl->err, "%s=", name);
            if (!secret) put_value(&ctl->err, t, &t->rows[i]);
            cli_put(&ctl->err, "\n");
        }
    }
    (void)cli_out_flush(&ctl->err); /* the command may run for long */
}

static int trim_endpoints(struct ctl *ctl, struct errmsg *em)
{
    struct cli_words *endpoints = &ctl->globals.endpoints;
    for (size_t i = 0; i < endpoints->count; i++) {
        endpoints->items[i] = arena_copy(&ctl->arena, ctl_trim(endpoints->items[i]));
        if (endpoints->items[i].data == NULL) return cli_fail_rc(em, E_NOMEM);
    }
    return CLI_OK;
}

/* Replaces --endpoints by those of the SRV records, unless none of them is accepted. */
static int discover_endpoints(struct ctl *ctl, struct errmsg *em)
{
    struct ctl_globals *g = &ctl->globals;
    struct discovery_endpoints found;
    if (discovery_endpoints_lookup(cli_text(g->discovery_srv), cli_text(g->discovery_srv_name),
                                   &ctl->arena, &found, em) < 0)
        return CLI_ERROR;
    struct cli_words kept = {arena_new(&ctl->arena, found.count * sizeof *kept.items), 0};
    if (kept.items == NULL) return cli_fail_rc(em, E_NOMEM);
    /* Records with TLS come first. If there are any, no password goes to the others. */
    const bool keeps_tls = found.items[0].tls && (g->user.len > 0 || g->token.len > 0);
    for (size_t i = 0; i < found.count; i++) {
        const char *url = found.items[i].url;
        if (found.items[i].tls || (g->insecure_discovery && !keeps_tls)) {
            kept.items[kept.count++] = bytes_str(url);
        } else {
            cli_printf(&ctl->err, "ignoring discovered insecure endpoint \"%s\"\n", url);
        }
    }
    (void)cli_out_flush(&ctl->err);
    if (kept.count > 0) g->endpoints = kept;
    return CLI_OK;
}

int ctl_resolve_endpoints(struct ctl *ctl, struct errmsg *em)
{
    int status = ctl->globals.discovery_srv.len > 0 ? discover_endpoints(ctl, em) : CLI_OK;
    return status == CLI_OK ? trim_endpoints(ctl, em) : status;
}

/* --- TLS --------------------------------------------------------------------------------------------- */

static int check_tls_flags(const struct ctl_globals *g, struct cli_call *call, struct errmsg *em)
{
    const char *const names[] = {"cert", "key", "cacert"};
    const struct bytes values[] = {g->cert, g->key, g->cacert};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (values[i].len == 0 && ctl_flag_given(call, names[i]))
            return cli_fail(em, CLI_BAD_ARGS, "empty string is passed to --%s option", names[i]);
    }
    return CLI_OK;
}

static const char *path_or_null(struct bytes path)
{
    return path.len > 0 ? cli_text(path) : NULL;
}

/* Prints an event whose fields are texts and counts. One write per line: several clients may run on
 * threads of their own. */
static void log_warning(void *arg, const struct log_event *event)
{
    struct buf line;
    buf_init(&line, &os_heap, LINE_BYTES_MAX);
    struct json_writer w = json_writer_of(&line, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    json_put_str(&w, "level", "warn");
    json_put_str(&w, "msg", event->msg);
    for (size_t i = 0; i < event->field_count; i++) {
        const struct log_field *f = &event->fields[i];
        if (f->kind == LOG_STR) json_put_str(&w, f->name, f->v.str);
        if (f->kind == LOG_UINT) json_put_uint(&w, f->name, f->v.u);
    }
    json_end_object(&w);
    json_end_line(&w);
    secret_hide_in_urls((char *)line.data, line.len);
    if (w.rc == 0) (void)file_write_fd(STDERR_FILENO, buf_bytes(&line));
    buf_deinit(&line);
}

const struct tls_opts *ctl_tls_settings(const struct ctl_globals *g, struct tls_opts *out)
{
    static const struct log WARNINGS = {.emit = log_warning};
    *out = (struct tls_opts){.cert_file = path_or_null(g->cert),
                             .key_file = path_or_null(g->key),
                             .ca_file = path_or_null(g->cacert),
                             .verify = !g->insecure_skip_verify,
                             .log = &WARNINGS};
    /* DNS is not trusted then, so the certificate must have the name that the user gave. */
    if (!g->insecure_discovery && g->discovery_srv.len > 0) {
        out->server_name = cli_text(g->discovery_srv);
        return out;
    }
    bool has_files = g->cert.len > 0 || g->key.len > 0 || g->cacert.len > 0;
    return has_files || g->insecure_skip_verify || !g->insecure_transport ? out : NULL;
}

/* Logs the reason, since the command's own error is only "context deadline exceeded". */
static void log_connect_failure(const char *endpoint, const char *why)
{
    const struct log_field fields[] = {LOGF_STR("endpoint", endpoint), LOGF_STR("error", why)};
    log_warning(NULL,
                &(struct log_event){.msg = "cannot connect", .fields = fields, .field_count = 2});
}

/* --- settings ---------------------------------------------------------------------------------------------- */

bool ctl_flag_given(struct cli_call *call, const char *name)
{
    struct cli_table *t = NULL;
    const struct cli_flag *flag = cli_flags_named(&call->flags, bytes_str(name), &t);
    return flag != NULL && cli_flag_changed(t, flag);
}

static int set_formats(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct ctl_globals *g = &ctl->globals;
    ctl->printer = (struct cli_printer){.out = &ctl->out, .hex = g->hex};
    if (cli_format_parse(g->write_out, &ctl->printer.format) < 0)
        return cli_fail(em, CLI_BAD_FEATURE, "unsupported output format");
    if (!ctl_flag_given(call, "dry-run"))
        ctl->printer.format = format_for(call, ctl->printer.format);
    ctl->out.hex_ids = bytes_eq(g->json_ids, bytes_str("hex"));
    if (!ctl->out.hex_ids && !bytes_eq(g->json_ids, bytes_str("decimal")))
        return cli_fail(em, CLI_BAD_FEATURE, "`--json-ids` must be decimal or hex");
    if (!bytes_eq(g->error_format, bytes_str("text")) &&
        !bytes_eq(g->error_format, bytes_str("json")))
        return cli_fail(em, CLI_BAD_FEATURE, "`--error-format` must be text or json");
    return CLI_OK;
}

int ctl_settings(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct ctl_globals *g = &ctl->globals;
    ctl->error->em = em;
    const bool has_context = ctl_flag_given(call, "context");
    int status = cli_check_arguments(call, em);
    if (status == CLI_OK) status = apply_environment(ctl, call, em);
    if (status == CLI_OK) status = context_apply(ctl, call, has_context, em);
    if (status != CLI_OK) return status;
    ctl->timeout_given = ctl_flag_given(call, "command-timeout");
    ctl->prompts_aside = ctl_has_own_output(ctl, call);
    if (g->debug) show_settings(ctl, call);
    status = ctl_resolve_endpoints(ctl, em);
    if (status == CLI_OK) status = check_tls_flags(g, call, em);
    if (status == CLI_OK) status = ctl_credentials(ctl, em);
    return status == CLI_OK ? set_formats(ctl, call, em) : status;
}

static uint64_t at_least_zero(int64_t v)
{
    return v < 0 ? 0 : (uint64_t)v;
}

static uint32_t size_limit(int64_t v)
{
    return v <= 0 ? 0 : v > INT32_MAX ? INT32_MAX : (uint32_t)v;
}

int ctl_need_endpoints(const struct cli_words *endpoints, struct errmsg *em)
{
    if (endpoints->count > 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_CONNECTION, "etcdclient: no available endpoints");
}

bool ctl_drops_tls(const struct ctl *ctl, const char *url)
{
    const struct ctl_globals *g = &ctl->globals;
    bool tls = ctl_tls_settings(g, &(struct tls_opts){0}) != NULL;
    bool secure = false;
    for (size_t i = 0; i < g->endpoints.count; i++) {
        struct net_address given = {.tls = false};
        if (bytes_eq(g->endpoints.items[i], bytes_str(url))) return false;
        (void)client_endpoint_parse(&given, cli_text(g->endpoints.items[i]), tls, NULL);
        if (i == 0) tls = given.tls;
        secure = secure || given.tls;
    }
    return secure && (ctl->login.user != NULL || g->token.len > 0) &&
           client_endpoint_drops_tls(url);
}

const char *ctl_member_url(const struct ctl *ctl, const Etcdserverpb__Member *m)
{
    for (size_t i = 0; i < m->n_clienturls; i++) {
        if (!ctl_drops_tls(ctl, m->clienturls[i])) return m->clienturls[i];
    }
    return m->n_clienturls > 0 ? m->clienturls[0] : "";
}

bool ctl_skips_url(const struct ctl *ctl, const Etcdserverpb__Member *m, const char *url)
{
    return ctl_drops_tls(ctl, url) && !ctl_drops_tls(ctl, ctl_member_url(ctl, m));
}

int ctl_refuse_plain_url(const struct ctl *ctl, const char *url, struct errmsg *em)
{
    if (!ctl_drops_tls(ctl, url)) return CLI_OK;
    return cli_fail(em, CLI_BAD_CONNECTION,
                    "%s would get the credentials without TLS; have its member advertise an https "
                    "URL, or name that URL in --endpoints",
                    url);
}

int ctl_dial(const struct ctl *ctl, const struct cli_words *endpoints, struct client **out,
             struct errmsg *em, int *login_rc)
{
    const struct ctl_globals *g = &ctl->globals;
    const char **texts =
        os_heap.resize(os_heap.arg, NULL, 0, (endpoints->count + 1) * sizeof *texts);
    struct tls_opts tls;
    int status = texts == NULL ? cli_fail_rc(em, E_NOMEM) : ctl_need_endpoints(endpoints, em);
    for (size_t i = 0; i < endpoints->count && status == CLI_OK; i++) {
        texts[i] = cli_text(endpoints->items[i]);
        status = ctl_refuse_plain_url(ctl, texts[i], em);
    }
    if (status != CLI_OK) goto out;
    struct client_opts o = {.endpoints = texts,
                            .endpoint_count = endpoints->count,
                            .user_agent = "etcd-ctl/" CTL_VERSION,
                            .token = g->token.len > 0 ? cli_text(g->token) : NULL,
                            .user = ctl->login.user,
                            .password = ctl->login.password,
                            .password_file = ctl->login.file,
                            .keepalive_time_ns = at_least_zero(g->keepalive_time_ns),
                            .keepalive_timeout_ns = at_least_zero(g->keepalive_timeout_ns),
                            .dial_timeout_ns = at_least_zero(g->dial_timeout_ns),
                            .lookup_wait_ns = at_least_zero(g->command_timeout_ns),
                            .send_bytes_max = size_limit(g->max_request_bytes),
                            .recv_bytes_max = size_limit(g->max_recv_bytes),
                            .alloc = &os_heap,
                            .tls = ctl_tls_settings(g, &tls),
                            .shares_tls = ctl->shares_tls ? ctl->client : NULL,
                            .on_failure = ctl->quiet_connects ? NULL : log_connect_failure};
    struct client_status st = {GRPC_OK, ""};
    int rc = client_new(&o, out, em);
    if (rc < 0) {
        if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
        status = rc == E_CONFIG ? CLI_BAD_ARGS : CLI_BAD_CONNECTION;
    } else if ((rc = client_login(*out, &st)) < 0) {
        if (login_rc != NULL) *login_rc = rc;
        (void)ctl_fail(ctl, rc, &st, em);
        const char *failure = client_connect_failure(*out);
        if (ctl->quiet_connects && *failure != '\0') errmsg_set(em, "%s", failure);
        client_free(*out);
        *out = NULL;
        status = CLI_BAD_CONNECTION;
    }
out:
    alloc_free(&os_heap, texts, (endpoints->count + 1) * sizeof *texts);
    return status;
}

int ctl_connect(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    int rc = 0;
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK) status = ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, em, &rc);
    const bool unproven = status == CLI_OK ? client_login_count(ctl->client) == 0
                                           : rc == E_AUTH_FAILED;
    const int refusal = unproven ? ctl_refuse_piped_record(ctl, call, em) : CLI_OK;
    return status != CLI_OK ? status : refusal;
}

/* --- calls ------------------------------------------------------------------------------------------------ */

static void *call_packed(struct ctl *ctl, struct ctl_rpc *rpc,
                         const ProtobufCMessageDescriptor *type, struct bytes request,
                         struct errmsg *em)
{
    struct arena *arena = rpc->arena != NULL ? rpc->arena : &ctl->arena;
    if (rpc->transient) {
        arena = &ctl->transient;
        arena_reset(arena);
    }
    struct client_status st = {GRPC_OK, ""};
    ProtobufCMessage *response = NULL;
    const bool timed = !rpc->no_timeout || ctl->timeout_given;
    const int64_t timeout_ns = rpc->timeout_ns != 0 ? rpc->timeout_ns
                                                    : ctl->globals.command_timeout_ns;
    const struct client_call_opts o = {.client = rpc->client != NULL ? rpc->client : ctl->client,
                                       .arena = arena,
                                       .timeout_ns = timed ? at_least_zero(timeout_ns) : 0,
                                       .repeats = rpc->repeats,
                                       .persists = rpc->persists,
                                       .needs_leader = rpc->needs_leader,
                                       .revision_exists = rpc->revision_exists};
    rpc->rc = timed && o.timeout_ns == 0 ? client_status_set(&st, E_DEADLINE_EXCEEDED)
                                         : client_call_packed(&o, type, request, &response, &st);
    rpc->code = rpc->rc < 0 ? st.code : GRPC_OK;
    if (rpc->rc < 0) (void)ctl_fail(ctl, rpc->rc, &st, em);
    if (em == ctl->error->em) ctl->error->code = rpc->code;
    return response;
}

Etcdserverpb__TxnResponse *ctl_txn_packed(struct ctl *ctl, struct ctl_rpc *rpc,
                                          struct bytes request, struct errmsg *em)
{
    return call_packed(ctl, rpc, &etcdserverpb__txn_request__descriptor, request, em);
}

void *ctl_call(struct ctl *ctl, struct ctl_rpc *rpc, const ProtobufCMessage *request,
               struct errmsg *em)
{
    struct ctl_rpc plain = {.rc = 0};
    struct buf body;
    if (rpc == NULL) rpc = &plain;
    buf_init(&body, &os_heap, SIZE_MAX / 2);
    rpc->rc = pb_pack(request, &body);
    if (rpc->rc < 0) (void)cli_fail_rc(em, rpc->rc);
    void *response = rpc->rc < 0 ? NULL
                                 : call_packed(ctl, rpc, request->descriptor, buf_bytes(&body), em);
    buf_deinit(&body);
    return response;
}

Etcdserverpb__StatusResponse *ctl_status(struct ctl *ctl, struct ctl_rpc *rpc, struct errmsg *em)
{
    const Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    return ctl_call(ctl, rpc, &request.base, em);
}

/* --- input ------------------------------------------------------------------------------------------------ */

void ctl_warn_range(struct ctl *ctl, struct bytes from, struct bytes to)
{
    cli_warn(&ctl->err,
             "Keys between %s and %s will be deleted. Please interrupt the command within next 2 "
             "seconds to cancel. You can provide `--range` flag to avoid the delay.",
             ctl_quoted(from).text, ctl_quoted(to).text);
    thread_pause(GRACE_S * UINT64_C(1000000000));
}

struct bytes ctl_format(struct ctl *ctl, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    char *text = len < 0 ? NULL : arena_new(&ctl->arena, (size_t)len + 1);
    if (text == NULL) return BYTES_EMPTY;
    va_start(args, format);
    (void)vsnprintf(text, (size_t)len + 1, format, args);
    va_end(args);
    return bytes_of(text, (size_t)len);
}

struct errmsg ctl_quoted(struct bytes s)
{
    struct errmsg out = {"\"...\""};
    struct buf text;
    buf_init(&text, &os_heap, SIZE_MAX / 2);
    if (text_put_quoted(&text, s) == 0) errmsg_set(&out, "%.*s", (int)text.len, (char *)text.data);
    buf_deinit(&text);
    return out;
}

struct errmsg ctl_listed(const struct cli_words *words)
{
    struct errmsg out = {""};
    for (size_t i = 0; i < words->count; i++)
        errmsg_set(&out, "%s%s%s", out.text, i > 0 ? " " : "", cli_text(words->items[i]));
    errmsg_set(&out, "[%s]", out.text);
    return out;
}
