/* Reads the table in node_verdict.def (node/node_verdict.h). */
#include "node/node_verdict.h"

enum {
    ALL = NODE_MAY_FOUND | NODE_MAY_CAMPAIGN | NODE_MAY_VOTE | NODE_MAY_SERVE,
    FOLLOW = NODE_MAY_FOUND | NODE_MAY_VOTE | NODE_MAY_SERVE,
    NOTHING = 0
};

/* A member has client URLs from its first start on. */
bool node_id_has_run(const struct member *listed, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        if (listed[i].id == id) return listed[i].client_url_count > 0;
    }
    return false;
}

struct node_verdict node_judge(const struct node_facts *f)
{
    const struct {
        bool applies;
        struct node_verdict verdict;
    } rules[] = {
#define RULE(name, permitted, mark, cause, condition)                                              \
    {(condition), {#name, ALL & ~(unsigned)(permitted), (mark), (cause)}},
#define SIDES (f->sides != NODE_NO_CAUSE ? f->sides : NODE_TWO_HISTORIES)
#define CAUSE(...)
#include "node/node_verdict.def"
#undef RULE
#undef CAUSE
    };
    size_t i = 0;
    while (!rules[i].applies) /* the last one always does */
        i++;
    return rules[i].verdict;
}

static const struct node_cause_text TEXTS[NODE_CAUSES] = {
#define RULE(...)
#define CAUSE(id, code, message, cause, advice) [id] = {message, cause, advice, code},
#include "node/node_verdict.def"
};

const struct node_cause_text *node_cause_text(uint32_t cause)
{
    const bool known = cause != NODE_NO_CAUSE && cause < NODE_CAUSES;
    return &TEXTS[known ? cause : NODE_TWO_HISTORIES];
}
