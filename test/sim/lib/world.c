/* Events in a heap, dice, the trace. */
#include "world.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* An exchange that never ends multiplies in a network that repeats messages, and virtual time all but stands still. */
enum { EVENTS_MAX = 30000 };

static void *heap_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    struct world *w = arg;
    w->live_bytes += new_bytes - old_bytes;
    if (new_bytes == 0) {
        free(old);
        return NULL;
    }
    void *p = realloc(old, new_bytes);
    if (p == NULL) abort();
    return p;
}

static void print_line(void *arg, const struct log_event *e)
{
    const struct world *w = arg;
    printf("%12.6f          | %s\n", (double)w->now_us / WORLD_S, e->msg);
}

void world_init(struct world *w, uint64_t seed, bool tracing)
{
    *w = (struct world){.seed = seed, .tracing = tracing};
    prng_init(&w->prng, seed);
    w->alloc = (struct alloc){heap_resize, w};
    w->log = (struct log){.emit = print_line, .arg = w};
}

void world_deinit(struct world *w)
{
    for (size_t i = 0; i < w->event_count; i++) {
        const struct world_event *e = &w->events[i];
        if (e->drop != NULL) e->drop(e->arg, e->life, e->payload);
    }
    free(w->events);
    w->events = NULL;
    w->event_count = 0;
    if (w->live_bytes != 0) world_fail(w, "%zu bytes of memory were not given back", w->live_bytes);
}

static bool before(const struct world_event *a, const struct world_event *b)
{
    return a->at_us != b->at_us ? a->at_us < b->at_us : a->order < b->order;
}

void world_at(struct world *w, int64_t delay_us, struct world_event e)
{
    if (w->event_count == EVENTS_MAX) world_fail(w, "storm: %d events wait at once", EVENTS_MAX);
    if (w->event_count == w->event_cap) {
        w->event_cap = w->event_cap == 0 ? 256 : 2 * w->event_cap;
        struct world_event *grown = realloc(w->events, w->event_cap * sizeof *grown);
        if (grown == NULL) abort();
        w->events = grown;
    }
    e.at_us = w->now_us + delay_us;
    e.order = w->next_order++;
    size_t at = w->event_count++;
    for (; at > 0 && before(&e, &w->events[(at - 1) / 2]); at = (at - 1) / 2)
        w->events[at] = w->events[(at - 1) / 2];
    w->events[at] = e;
}

static struct world_event pop(struct world *w)
{
    struct world_event first = w->events[0];
    struct world_event last = w->events[--w->event_count];
    size_t at = 0;
    for (;;) {
        size_t child = 2 * at + 1;
        if (child >= w->event_count) break;
        if (child + 1 < w->event_count && before(&w->events[child + 1], &w->events[child])) child++;
        if (!before(&w->events[child], &last)) break;
        w->events[at] = w->events[child];
        at = child;
    }
    w->events[at] = last;
    return first;
}

bool world_step(struct world *w, int64_t until_us)
{
    if (w->event_count == 0 || w->events[0].at_us >= until_us) {
        w->now_us = until_us;
        return false;
    }
    struct world_event e = pop(w);
    w->now_us = e.at_us;
    w->steps++;
    e.fn(e.arg, e.life, e.payload);
    return true;
}

uint64_t world_below(struct world *w, uint64_t n)
{
    return prng_below(&w->prng, n);
}

bool world_chance(struct world *w, uint64_t percent)
{
    return prng_below(&w->prng, 100) < percent;
}

int64_t world_between(struct world *w, int64_t low, int64_t high)
{
    return prng_between(&w->prng, low, high);
}

int64_t world_scale(struct world *w, int64_t low, int64_t high)
{
    int doublings = 0;
    while (low << (doublings + 1) <= high)
        doublings++;
    int64_t from = low << world_below(w, (uint64_t)doublings + 1);
    int64_t to = 2 * from < high ? 2 * from : high;
    return world_between(w, from, to);
}

uint64_t world_mix(uint64_t h, uint64_t v)
{
    h ^= v + 0x9e3779b97f4a7c15U + (h << 6) + (h >> 2);
    h *= 0xff51afd7ed558ccdU;
    return h ^ (h >> 32);
}

void world_note(struct world *w, const char *what, uint64_t host, uint64_t a, uint64_t b)
{
    uint64_t h = world_mix(w->trace_hash, (uint64_t)w->now_us);
    for (const char *s = what; *s != '\0'; s++)
        h = (h ^ (uint8_t)*s) * 0x100000001b3U;
    w->trace_hash = world_mix(world_mix(world_mix(h, host), a), b);
    if (w->tracing)
        printf("%12.6f %2" PRIu64 " %-18s %" PRIu64 " %" PRIu64 "\n", (double)w->now_us / WORLD_S,
               host, what, a, b);
}

void world_fail(struct world *w, const char *format, ...)
{
    if (w->failed) return;
    w->failed = true;
    va_list ap;
    va_start(ap, format);
    (void)vsnprintf(w->failure, sizeof w->failure, format, ap);
    va_end(ap);
}
