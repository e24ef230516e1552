/* Which failed exports are sent again, by OTLP's specification ("Failures" and "OTLP/gRPC
 * Throttling"). Any thread. */
#ifndef OTLP_RETRY_INT_H
#define OTLP_RETRY_INT_H

#include "grpc/grpc_client.h"

struct otlp_retry {
    bool allowed;
    uint64_t delay_ms; /* that the collector has asked for, or 0 */
};

/* Judges the end of an export. Borrows `status`. */
struct otlp_retry otlp__retry_of(const struct grpc_status *status);

#endif
