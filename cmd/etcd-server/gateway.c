/* `etcd-server gateway start`: the flags of the TCP gateway, which is libcore/relay. */
#include <signal.h>

#include "base/err.h"
#include "discovery/endpoints.h"
#include "os/heap.h"
#include "os/proc.h"
#include "os/rand.h"
#include "os/sdnotify.h"
#include "os/signal.h"
#include "relay/relay.h"
#include "subcommands.h"

enum {
    RETRY_DELAY_MS_IF_ZERO = 5 * 60 * 1000, /* as upstream */
    SPARE_DESCRIPTORS = 24                  /* for the loop, the log and name lookups */
};

struct flags {
    struct subcommand_flags common;
    struct bytes discovery_srv;
    struct bytes discovery_srv_name;
    struct cli_words endpoints;
    bool insecure_discovery;
    struct bytes listen_addr;
    int64_t retry_delay_ns;
    struct bytes trusted_ca_file;
};

#define AT(field) offsetof(struct flags, field)
static const struct cli_flag FLAGS[] = {
    {"discovery-srv", CLI_STRING, 0, AT(discovery_srv), NULL,
     "domain whose SRV records list the endpoints", NULL},
    {"discovery-srv-name", CLI_STRING, 0, AT(discovery_srv_name), NULL,
     "suffix of the SRV service names", NULL},
    SUBCOMMAND_CORE_DUMPS_FLAG(AT(common)),
    {"endpoints", CLI_LIST, 0, AT(endpoints), "127.0.0.1:2379",
     "members to forward to, as host:port or URLs", NULL},
    {"insecure-discovery", CLI_BOOL, 0, AT(insecure_discovery), NULL,
     "accept http endpoints from SRV records, and do not verify the discovered endpoints", NULL},
    {"listen-addr", CLI_STRING, 0, AT(listen_addr), "127.0.0.1:23790", "address to listen on",
     NULL},
    {"retry-delay", CLI_DURATION, 0, AT(retry_delay_ns), "1m0s",
     "interval at which failed endpoints are tried again", NULL},
    SUBCOMMAND_SANDBOX_FLAG(AT(common)),
    {"trusted-ca-file", CLI_STRING, 0, AT(trusted_ca_file), NULL,
     "CA bundle for verifying the endpoints from SRV records", NULL}};

struct gateway {
    struct subcommand *command;
    const struct flags *flags;
    struct arena *arena;
    struct cli_out *out;
    struct relay_opts opts;
    struct loop *loop;
};

/* Upstream prints the errors about addresses on standard output. */
static int add_endpoint(struct gateway *g, struct bytes text, uint16_t priority, uint16_t weight)
{
    struct relay_endpoint *e = &g->opts.endpoints[g->opts.endpoint_count++];
    *e = (struct relay_endpoint){.priority = priority, .weight = weight};
    if (relay_address_parse(&e->address, text) == 0) return CLI_OK;
    cli_put(g->out, "error parsing endpoint ");
    cli_put_quoted(g->out, text);
    return CLI_ERROR;
}

static int find_endpoints(struct gateway *g, struct errmsg *em)
{
    const struct flags *f = g->flags;
    const struct discovery_endpoints_opts opts = {.domain = cli_text(f->discovery_srv),
                                                  .suffix = cli_text(f->discovery_srv_name),
                                                  .insecure = f->insecure_discovery,
                                                  .ca_file = cli_text(f->trusted_ca_file),
                                                  .log = g->opts.log};
    struct discovery_endpoints found;
    if (discovery_endpoints_find(&opts, g->arena, &found, em) < 0) return CLI_ERROR;
    size_t count = found.count > 0 ? found.count : f->endpoints.count;
    if (count > RELAY_ENDPOINTS_MAX)
        return cli_fail(em, CLI_ERROR, "more than %d endpoints, the limit", RELAY_ENDPOINTS_MAX);
    g->opts.endpoints = arena_new(g->arena, (count + 1) * sizeof *g->opts.endpoints);
    if (g->opts.endpoints == NULL) return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
    int status = CLI_OK;
    for (size_t i = 0; i < count && status == CLI_OK; i++) {
        const struct discovery_endpoint *e = found.count > 0 ? &found.items[i] : NULL;
        status = e != NULL ? add_endpoint(g, bytes_str(e->url), e->priority, e->weight)
                           : add_endpoint(g, f->endpoints.items[i], 0, 0);
    }
    return status;
}

static int check_endpoints(const struct gateway *g)
{
    struct errmsg em;
    if (relay_check_endpoints(g->opts.listen, g->opts.endpoints, g->opts.endpoint_count, &em) == 0)
        return CLI_OK;
    cli_printf_visible(g->out, "%s\n", em.text);
    return CLI_ERROR;
}

static void on_signal(void *arg, int signum)
{
    struct gateway *g = arg;
    if (signum != SIGTERM && signum != SIGINT) return;
    g->command->stop_signal = signum;
    loop_stop(g->loop);
}

static void announce(const struct gateway *g)
{
    struct bytes places[RELAY_ENDPOINTS_MAX];
    const struct cli_words list = {places, g->opts.endpoint_count};
    struct errmsg em = {""};
    for (size_t i = 0; i < list.count; i++)
        places[i] = bytes_str(g->opts.endpoints[i].address.place);
    if (sdnotify("READY=1", &em) < 0) {
        LOG(g->opts.log, LOG_ERROR, "failed to notify systemd for readiness",
            LOGF_STR("error", em.text));
    }
    LOG(g->opts.log, LOG_INFO, "ready to proxy client requests",
        LOGF_JSON("endpoints", subcommand_json_list(g->arena, list)));
}

static int serve(struct gateway *g, struct errmsg *em)
{
    struct signals *signals = NULL;
    struct relay *relay = NULL;
    int rc = loop_new(&os_heap, &g->loop, em);
    if (rc == 0) rc = signals_open(g->loop, on_signal, g, &signals, em);
    if (rc == 0) rc = relay_open(&g->opts, g->loop, &relay, em);
    if (rc == 0) {
        announce(g);
        loop_run(g->loop);
    }
    relay_close(relay);
    signals_close(signals);
    if (g->loop != NULL) loop_free(g->loop);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

/* Each client takes two descriptors, and each endpoint may take one for a probe. */
static size_t connections_max(size_t endpoint_count)
{
    uint64_t limit = proc_raise_fd_limit();
    uint64_t spare = SPARE_DESCRIPTORS + endpoint_count;
    return limit > spare + 2 ? (size_t)(limit - spare) / 2 : 1;
}

static int start(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct flags *f = call->values;
    struct gateway g = {
        .command = arg, .flags = f, .arena = call->program->arena, .out = call->program->out};
    if (f->retry_delay_ns < 0) return cli_fail(em, CLI_ERROR, "--retry-delay must not be negative");
    if (subcommand_confine(arg, &f->common, "", "", em) < 0) return CLI_ERROR;
    g.opts = (struct relay_opts){.listen = cli_text(f->listen_addr),
                                 .retry_delay_ms = ((uint64_t)f->retry_delay_ns + 999999) / 1000000,
                                 .alloc = &os_heap,
                                 .log = subcommand_open_log(arg, LOG_INFO)};
    if (g.opts.retry_delay_ms == 0) g.opts.retry_delay_ms = RETRY_DELAY_MS_IF_ZERO;
    os_rand.fill(os_rand.arg, &g.opts.seed, sizeof g.opts.seed);
    int status = find_endpoints(&g, em);
    if (status == CLI_OK) status = check_endpoints(&g);
    g.opts.connections_max = connections_max(g.opts.endpoint_count);
    return status == CLI_OK ? serve(&g, em) : status;
}

static const struct cli_command START = {
    .name = "start",
    .brief = "Start the gateway",
    .details = "Forwards TCP connections to the members of a cluster, so that clients need only "
               "one address. TLS passes through unchanged. A member that does not accept a "
               "connection is skipped until it is back.\n\n"
               "Examples:\n"
               "  etcd-server gateway start --endpoints 10.0.0.1:2379,10.0.0.2:2379\n"
               "  etcd-server gateway start --discovery-srv example.com --trusted-ca-file ca.crt",
    .rows = FLAGS,
    .row_count = sizeof FLAGS / sizeof *FLAGS,
    .values_bytes = sizeof(struct flags),
    .run = start};

const struct cli_command gateway_command = {.name = "gateway",
                                            .brief = "Forward TCP connections to a cluster",
                                            .subs = &START,
                                            .sub_count = 1};
