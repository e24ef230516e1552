/* See tool.h. */
#include "lib/tool.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static bool take(const struct tool_option *o, const char *name, const char *value)
{
    while (o->name != NULL && strcmp(o->name, name) != 0)
        o++;
    if (o->name == NULL || value == NULL) return false;
    if (o->text != NULL) {
        *o->text = value;
        return true;
    }
    char *end = NULL;
    *o->number = strtoull(value, &end, 10);
    return end != value && *end == '\0';
}

void tool_parse(int argc, char **argv, const struct tool_option *options)
{
    for (int i = 1; i < argc; i += 2) {
        if (strncmp(argv[i], "--", 2) == 0 && take(options, argv[i] + 2, argv[i + 1])) continue;
        (void)fprintf(stderr, "%s: %s is not an option, or its value is wrong\n",
                      program_invocation_short_name, argv[i]);
        _exit(2);
    }
}

void tool_fail(const char *message)
{
    (void)fprintf(stderr, "%s: %s\n", program_invocation_short_name, message);
    _exit(1);
}

uint64_t tool_now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

/* SplitMix64. */
uint64_t tool_mix(uint64_t x)
{
    x += UINT64_C(0x9e3779b97f4a7c15);
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

struct pb_field tool_field(struct bytes message, uint32_t number)
{
    struct pb_reader r = pb_reader_of(message);
    for (struct pb_field f; pb_next(&r, &f) > 0;) {
        if (f.number == number) return f;
    }
    return (struct pb_field){0};
}
