/* What the small programs of the Kubernetes benchmark share. */
#ifndef BENCH_TOOL_H
#define BENCH_TOOL_H

#include <stdint.h>

#include "pb/wire.h"

/* An option `--name VALUE`. One of `number` and `text` is set, and holds the default. */
struct tool_option {
    const char *name;
    uint64_t *number;
    const char **text;
};

/* Reads the options, whose list ends with a NULL name. Exits with 2 if an argument is wrong. */
void tool_parse(int argc, char **argv, const struct tool_option *options);

/* Prints the message after the program's name, and exits with 1. */
_Noreturn void tool_fail(const char *message);

uint64_t tool_now_ns(void);

/* Returns a number that looks random, and depends only on `x`. */
uint64_t tool_mix(uint64_t x);

/* Returns the first field of a message with this number, or one that is all zero. */
struct pb_field tool_field(struct bytes message, uint32_t number);

#endif
