/* Takes the place of node_judge.c at the link, so that a story can be played without a rule. */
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
    return node_judge_without(f, story_without);
}
