/* Reads the rules in node_verdict.def (node/node_verdict.h). The simulator of stories replaces this
 * file by one that can leave a rule out. */
#include "node/node_verdict.h"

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
    while (!rules[i].applies) /* the last one always does */
        i++;
    return rules[i].verdict;
}
