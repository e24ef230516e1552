/* How hard the member's store is compressed. */
#ifndef SERVER_STORE_FORMAT_H
#define SERVER_STORE_FORMAT_H

#include <stdint.h>

struct server;

/* Returns the size above which space counts for more than quick reads. Any thread. */
uint64_t server__dense_bytes(const struct server *s);

#endif
