/* Takes the place of node_verdict.c at the link, so that a story can be played without a rule. */
#include "story.h"

const char *story_without;

static const char *const NAMES[] = {
#define RULE(name, ...) #name,
#include "node/node_verdict.def"
#undef RULE
};

const char *story_rule(size_t i)
{
    return i + 1 < sizeof NAMES / sizeof *NAMES ? NAMES[i] : NULL;
}

struct node_verdict node_judge(const struct node_facts *f)
{
    const struct {
        bool applies;
        struct node_verdict verdict;
    } rules[] = {
#define RULE(name, denied, mark, cause, condition)                                                 \
    {(condition), {#name, (denied), (mark), (cause)}},
#include "node/node_verdict.def"
    };
    size_t i = 0;
    while (!rules[i].applies || (story_without != NULL && strcmp(story_without, NAMES[i]) == 0))
        i++;
    return rules[i].verdict;
}
