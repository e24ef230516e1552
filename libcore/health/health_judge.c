/* health_judge() has an object file of its own, so that the simulator of stories can link one that
 * leaves a rule out. */
#include "health/verdict.h"

struct health_verdict health_judge(const struct health_facts *f)
{
    return health_judge_without(f, NULL);
}
