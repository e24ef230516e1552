/* Protobuf messages as literals. */
#ifndef TEST_UNIT_NODE_MESSAGE_H
#define TEST_UNIT_NODE_MESSAGE_H

#include "pb/pack.h"

/* Lives until the end of the enclosing block. */
#define NEW(type, name, ...) (&(type){PB_BASE(name), __VA_ARGS__})

#endif
