/* Random requests, made by walking their protobuf descriptors, so that no field is forgotten.
 *
 * A new field gets a value by its type. A table in draw.c says, by a field's name, how often it is
 * set and to what. Every request passes the checks that the server makes before it proposes. */
#ifndef TEST_SIM_DRAW_H
#define TEST_SIM_DRAW_H

#include "clients.h"

/* Both encode into the scratch buffer of the run. */

/* Returns a message for this field of InternalRaftRequest. */
struct bytes draw_request(struct client *c, uint32_t field);
/* Returns a transaction that has only ranges. */
struct bytes draw_read(struct client *c);

#endif
