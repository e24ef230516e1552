/* The texts of the causes in health/verdict.def (health/verdict.h). */
#include "health/verdict.h"

static const struct health_cause_text TEXTS[HEALTH_CAUSES] = {
#define CAUSE(id, code, message, cause, advice) [id] = {message, cause, advice, code},
#include "health/verdict.def"
};

const struct health_cause_text *health_cause_text(uint32_t cause)
{
    const bool known = cause != HEALTH_NO_CAUSE && cause < HEALTH_CAUSES;
    return &TEXTS[known ? cause : HEALTH_TWO_LINEAGES];
}
