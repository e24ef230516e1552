/* The stories that are not written by hand: all short ones, and drawn longer ones. */
#include <stdio.h>

#include "story.h"

static const struct setup {
    const char *text;
    unsigned size;
} SETUPS[] = {{"found a", 1},
              {"found a b", 2},
              {"grow a b", 2},
              {"found a b c", 3},
              {"grow a b c", 3},
              {"found a b; add c", 3},
              {"found a b c +majority", 3},
              /* Only for drawn stories. */
              {"found a b c +no-pre-vote", 3},
              {"found a b c; add d", 4},
              {"found a b c d e", 5},
              {"found a b c d e +majority", 5},
              {"found a b c; add d e", 5},
              {"found a b c d; announce e; stop b; start e", 5}};
enum { ENUMERATED_SETUPS = 7, SETUP_COUNT = sizeof SETUPS / sizeof *SETUPS };

static const struct mishap {
    const char *verb, *option;
    bool single; /* on several members it would be several mistakes */
} MISHAPS[] = {{"wipe", "", false},    {"unmount", "", false},       {"rewind", "", false},
               {"restore", "", false}, {"restore", " +token", true}, {"force", "", true},
               {"rebuild", "", true}};
enum { MISHAP_COUNT = sizeof MISHAPS / sizeof *MISHAPS };

static void add_step(char *text, const char *verb, unsigned machines, const char *option)
{
    size_t len = strlen(text);
    if (machines == 0) return;
    len += (size_t)snprintf(text + len, STORY_BYTES_MAX - len, "; %s", verb);
    for (int i = 0; i < MACHINES; i++) {
        if ((machines >> i & 1) != 0)
            len += (size_t)snprintf(text + len, STORY_BYTES_MAX - len, " %c", 'a' + i);
    }
    (void)snprintf(text + len, STORY_BYTES_MAX - len, "%s", option);
}

/* Starts the machines one by one, in the order that `order` numbers. */
static void add_starts(char *text, unsigned machines, uint64_t order, bool hasty)
{
    for (unsigned left = (unsigned)__builtin_popcount(machines); left > 0; left--) {
        unsigned rest = machines;
        for (uint64_t skip = order % left; skip > 0; skip--)
            rest &= rest - 1;
        order /= left;
        const unsigned next = rest & -rest;
        add_step(text, "start", next, hasty ? " +hasty" : "");
        machines &= ~next;
    }
}

/* Only `force` is for one member; a rebuild and a new token are for all. */
static bool fits(const struct mishap *m, unsigned struck, unsigned all)
{
    if (!m->single) return true;
    return strcmp(m->verb, "force") == 0 ? __builtin_popcount(struck) == 1 : struck == all;
}

static void enumerate_starts(const struct setup *setup, const struct mishap *m, unsigned struck,
                             void (*play)(void *arg, const char *text), void *arg)
{
    static const unsigned orders[] = {1, 1, 2, 6};
    const unsigned all = (1U << setup->size) - 1;
    char text[STORY_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%s", setup->text);
    add_step(text, m->verb, struck, m->option);
    play(arg, text);
    /* One member may miss the last writes. */
    for (unsigned behind = 0; behind <= (setup->size == 3 ? 3 : 0); behind++) {
        for (unsigned i = 0; i < 2 * orders[setup->size]; i++) {
            (void)snprintf(text, sizeof text, "%s", setup->text);
            add_step(text, "stop", 1U << behind >> 1, "");
            add_step(text, "stop", all, " +hasty");
            add_step(text, m->verb, struck, m->option);
            add_starts(text, all, i / 2, i % 2 == 1);
            play(arg, text);
        }
    }
}

void stories_enumerate(void (*play)(void *arg, const char *text), void *arg)
{
    for (const struct setup *s = SETUPS; s < SETUPS + ENUMERATED_SETUPS; s++) {
        const unsigned all = (1U << s->size) - 1;
        for (const struct mishap *m = MISHAPS; m < MISHAPS + MISHAP_COUNT; m++) {
            for (unsigned struck = 1; struck <= all; struck++) {
                if (fits(m, struck, all)) enumerate_starts(s, m, struck, play, arg);
            }
        }
    }
}

static unsigned below(struct prng *prng, unsigned n)
{
    return (unsigned)(prng_next(prng) % n);
}

static void add_correct_steps(char *text, struct prng *prng, unsigned size, bool changes)
{
    static const char *const verbs[] = {"stop", "stop", "start", "start", "wait", "add"};
    for (unsigned count = below(prng, 4); count > 0; count--) {
        const char *verb = verbs[below(prng, changes ? 6 : 5)];
        add_step(text, verb, 1U << below(prng, size), below(prng, 4) == 0 ? " +hasty" : "");
    }
}

/* Correct steps around one mishap; every fourth story has none. No rewind undoes a replacement,
 * since the member would exit as removed, which is not a verdict. */
void stories_draw(uint64_t seed, char text[STORY_BYTES_MAX])
{
    struct prng prng;
    prng_init(&prng, seed);
    const struct setup *s = &SETUPS[below(&prng, SETUP_COUNT)];
    const struct mishap *m = &MISHAPS[below(&prng, MISHAP_COUNT)];
    const unsigned all = (1U << s->size) - 1;
    unsigned struck = 0;
    while (struck == 0 || !fits(m, struck, all))
        struck = 1 + below(&prng, all);
    (void)snprintf(text, STORY_BYTES_MAX, "%s", s->text);
    add_correct_steps(text, &prng, s->size, strcmp(m->verb, "rewind") != 0);
    add_step(text, "stop", below(&prng, 3) == 0 ? below(&prng, all + 1) : all, " +hasty");
    if (below(&prng, 4) != 0) add_step(text, m->verb, struck, m->option);
    const unsigned started = below(&prng, all + 1);
    const unsigned order = below(&prng, 120);
    add_starts(text, started, order, below(&prng, 2) == 0);
    add_correct_steps(text, &prng, s->size, false);
}
