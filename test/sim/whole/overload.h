/* What the hosts need of the lasting faults in which one client overloads the cluster. */
#ifndef TEST_SIM_OVERLOAD_H
#define TEST_SIM_OVERLOAD_H

#include "host.h"

/* Has the host judge an encoded put, as rpc does, and checks the verdict. Returns 0 or the refusal.
 * overload_done() must follow with `*cost`. */
int overload_admit(struct host *h, struct bytes put, uint64_t *cost);
void overload_done(struct host *h, uint64_t cost);

/* Returns the bytes in use of a `bloated` store in a run with a reserve. */
uint64_t overload_store_bytes(const struct sim *s);

/* Sends a put of `bytes` through `h`, and returns false if it is refused at once. Its key is new,
 * and its lease unknown, so it changes nothing. */
bool overload_put_in_vain(struct host *h, size_t bytes);
/* Returns a client at `h` that does not wait for its responses, or NULL if `h` does not serve. */
struct client *overload_offender(struct sim *s, struct host *h);

#endif
