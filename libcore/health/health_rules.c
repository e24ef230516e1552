/* Reads the rules in health/verdict.def (health/verdict.h). */
#include "health/verdict.h"

#include <string.h>

struct health_verdict health_judge_without(const struct health_facts *f, const char *rule)
{
    const struct {
        bool applies;
        struct health_verdict verdict;
    } rules[] = {
#define RULE(name, denied, mark, tentative, cause, condition)                                      \
    {(condition), {#name, (denied), (mark), (cause), (tentative)}},
#include "health/verdict.def"
    };
    size_t i = 0;
    while (!rules[i].applies || (rule != NULL && strcmp(rule, rules[i].verdict.name) == 0))
        i++;
    return rules[i].verdict;
}
