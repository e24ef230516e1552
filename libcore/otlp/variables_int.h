/* OpenTelemetry's environment variables. Any thread. */
#ifndef OTLP_VARIABLES_INT_H
#define OTLP_VARIABLES_INT_H

#include "client/client.h"
#include "otlp/otlp.h"
#include "tls/tls.h"

struct otlp_pairs {
    struct client_field items[CLIENT_METADATA_MAX];
    size_t count;
};

/* Fills the two empty lists: the attributes of the resource, including those of `opts`, and the
 * headers of an export. Their texts live in `arena` or `opts`. Errors: E_NOMEM. */
int otlp__read_variables(const struct otlp_opts *opts, struct arena *arena,
                         struct otlp_pairs *attributes, struct otlp_pairs *headers);

/* Returns the TLS files that the variables name; the others are NULL. The texts live in the
 * environment. `verify` is set if any of the variables is, and so if TLS is wanted. */
struct tls_opts otlp__read_tls(void);

#endif
