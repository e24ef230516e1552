/* Takes the place of health_judge.c at the link, so that a story can be played without a rule. */
#include "story.h"

const char *story_without;

static const char *const NAMES[] = {
#define RULE(name, ...) #name,
#include "health/verdict.def"
#undef RULE
};

const char *story_rule(size_t i)
{
    return i + 1 < sizeof NAMES / sizeof *NAMES ? NAMES[i] : NULL;
}

struct health_verdict health_judge(const struct health_facts *f)
{
    return health_judge_without(f, story_without);
}
