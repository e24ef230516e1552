/* node_judge() has an object file of its own, so that the simulator of stories can link one that
 * leaves a rule out. */
#include "node/node_verdict.h"

struct node_verdict node_judge(const struct node_facts *f)
{
    return node_judge_without(f, NULL);
}
