/* Reads the rules in node_verdict.def (node/node_verdict.h). */
#include "node/node_verdict.h"

#include <string.h>

struct node_verdict node_judge_without(const struct node_facts *f, const char *rule)
{
    const struct {
        bool applies;
        struct node_verdict verdict;
    } rules[] = {
#define RULE(name, denied, mark, tentative, cause, condition)                                      \
    {(condition), {#name, (denied), (mark), (cause), (tentative)}},
#include "node/node_verdict.def"
    };
    size_t i = 0;
    while (!rules[i].applies || (rule != NULL && strcmp(rule, rules[i].verdict.name) == 0))
        i++;
    return rules[i].verdict;
}
