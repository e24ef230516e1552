/* The server's resident memory, for check datascale. */
#include "base/err.h"
#include "check.h"
#include "net/net.h"
#include "survey/metrics.h"

static const uint64_t WAIT_NS = 10ULL * 1000 * 1000 * 1000;
static const char FIGURE[] = "process_resident_memory_bytes";

double check_memory(struct ctl *ctl)
{
    struct net_dial_opts dial;
    struct metrics metrics;
    struct prom_sample found = {.value = 0};
    size_t at = 0;
    client_first_endpoint(ctl->client, &dial);
    metrics_init(&metrics);
    int rc = metrics_fetch(&metrics, ctl, ctl->client, WAIT_NS);
    if (rc < 0 && rc != E_NOTFOUND) {
        cli_printf(&ctl->out, "fetch error: %s: %s\n", dial.address->place, err_text(rc));
    } else if (!prom_next(buf_bytes(&metrics.text), FIGURE, &at, &found)) {
        cli_printf(&ctl->out, "could not find: %s\n", FIGURE);
    }
    metrics_deinit(&metrics);
    return found.value;
}
