/* See memory_use.h. */
#include "memory_use.h"

#include <stdio.h>

#include "base/text.h"

void memory_use_text(const struct metrics *m, char out[MEMORY_USE_TEXT_BYTES])
{
    const double resident = metrics_sum(m, "etcd_server_memory_resident_bytes", "");
    const double in_use = metrics_sum(m, "etcd_server_memory_in_use_bytes", "");
    const double index = metrics_sum(m, "etcd_server_memory_index_bytes", "");
    const double parts[] = {resident, index, in_use - index, resident - in_use};
    char sizes[sizeof parts / sizeof *parts][TEXT_SIZE_BYTES_MAX];
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        text_size(parts[i] > 0 && parts[i] < (double)INT64_MAX ? (uint64_t)parts[i] : 0, sizes[i]);
    (void)snprintf(out, MEMORY_USE_TEXT_BYTES,
                   "uses %s: %s for the index of %.0f keys; %s for %.0f watchers, leases, "
                   "connections and requests; %s for libraries or not yet returned",
                   sizes[0], sizes[1], metrics_sum(m, "etcd_debugging_mvcc_keys_total", ""),
                   sizes[2], metrics_sum(m, "etcd_debugging_mvcc_watcher_total", ""), sizes[3]);
}
