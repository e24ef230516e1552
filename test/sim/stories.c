/* Plays operators' stories on simulated members; see test/sim/README.md. */
#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "story/story.h"

static const char USAGE[] =
    "usage: stories play STORY [SEED [RULE]]   trace one story, without RULE if given\n"
    "       stories all [SEED [EVERY]]         every story with one mishap, or every EVERYth\n"
    "       stories draw FIRST COUNT           longer stories, one for each seed\n"
    "       stories rules FILE                 each rule's story in FILE must fail without it\n"
    "With LOSSES set, it also prints the stories whose losses no voter could know of.\n";

struct totals {
    uint64_t seed, every, seen;
    bool strict; /* no write may be lost at all */
    unsigned played, failed, unknowable;
};

static const char *running = "";

_Noreturn void assert_failed(const char *file, int line, const char *condition)
{
    printf("%s:%d: assertion failed: %s\n  in '%s'\n", file, line, condition, running);
    (void)fflush(stdout);
    _Exit(1);
}

static struct story_outcome outcome_of(const struct totals *t, const char *text)
{
    running = text;
    struct story_outcome o = story_play(text, t->seed, false);
    if (t->strict && o.unknowable && o.failure.text[0] == '\0')
        errmsg_set(&o.failure, "lost: a leader lacks a write");
    return o;
}

static void play(void *arg, const char *text)
{
    struct totals *t = arg;
    if ((t->seen++ + t->seed) % t->every != 0) return;
    const struct story_outcome o = outcome_of(t, text);
    t->played++;
    t->unknowable += o.unknowable;
    if (o.unknowable && getenv("LOSSES") != NULL) printf("loses a write: %s\n", text);
    if (o.failure.text[0] == '\0') return;
    t->failed++;
    printf("%s\n  replay: stories play '%s' %" PRIu64 "\n", o.failure.text, text, t->seed);
}

/* A line is a rule's name or "-", a space, and a story. All must pass with all rules. */
static void play_rules(FILE *file, struct totals *t)
{
    char line[STORY_BYTES_MAX];
    uint64_t proved = 0;
    t->strict = true;
    while (fgets(line, sizeof line, file) != NULL) {
        char *text = strchr(line, ' ');
        if (line[0] == '#' || text == NULL) continue;
        *text++ = '\0';
        text[strcspn(text, "\n")] = '\0';
        play(t, text);
        for (size_t i = 0; (story_without = story_rule(i)) != NULL; i++) {
            if (strcmp(story_without, line) != 0) continue;
            const struct story_outcome o = outcome_of(t, text);
            printf("without %s: %s\n", line, o.failure.text[0] != '\0' ? o.failure.text : "passes");
            proved |= (uint64_t)(o.failure.text[0] != '\0') << i;
            t->failed += o.failure.text[0] == '\0';
        }
    }
    for (size_t i = 0; story_rule(i) != NULL; i++) {
        if ((proved >> i & 1) != 0) continue;
        printf("no story fails without the rule %s\n", story_rule(i));
        t->failed++;
    }
}

static uint64_t number(int argc, char **argv, int at)
{
    return at < argc ? strtoull(argv[at], NULL, 10) : 1;
}

int main(int argc, char **argv)
{
    const char *mode = argc > 1 ? argv[1] : "";
    struct totals t = {.seed = 1, .every = 1};
    char text[STORY_BYTES_MAX];
    FILE *file = NULL;
    (void)mallopt(M_TRIM_THRESHOLD, 256 << 20); /* as in members.c */
    (void)mallopt(M_MMAP_THRESHOLD, 32 << 20);
    if (strcmp(mode, "play") == 0 && argc > 2) {
        story_without = argc > 4 ? argv[4] : NULL;
        return story_play(argv[2], number(argc, argv, 3), true).failure.text[0] != '\0';
    }
    if (strcmp(mode, "all") == 0 && number(argc, argv, 3) > 0) {
        t = (struct totals){.seed = number(argc, argv, 2), .every = number(argc, argv, 3)};
        stories_enumerate(play, &t);
    } else if (strcmp(mode, "draw") == 0 && argc == 4) {
        for (t.seed = number(argc, argv, 2); t.played < number(argc, argv, 3); t.seed++) {
            stories_draw(t.seed, text);
            play(&t, text);
        }
    } else if (strcmp(mode, "rules") == 0 && argc == 3 && (file = fopen(argv[2], "r")) != NULL) {
        play_rules(file, &t);
        (void)fclose(file);
    } else {
        (void)fputs(USAGE, stderr);
        return 2;
    }
    printf("stories: %u played, %u failed; %u lost writes that no voter could know of\n", t.played,
           t.failed, t.unknowable);
    return t.failed > 0;
}
