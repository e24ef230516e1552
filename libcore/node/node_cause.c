/* The texts of the causes in node_verdict.def (node/node_verdict.h). */
#include "node/node_verdict.h"

static const struct node_cause_text TEXTS[NODE_CAUSES] = {
#define CAUSE(id, code, message, cause, advice) [id] = {message, cause, advice, code},
#include "node/node_verdict.def"
};

const struct node_cause_text *node_cause_text(uint32_t cause)
{
    const bool known = cause != NODE_NO_CAUSE && cause < NODE_CAUSES;
    return &TEXTS[known ? cause : NODE_TWO_HISTORIES];
}
