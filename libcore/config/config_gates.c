/* --feature-gates: NAME=true,NAME=false, the last word on a name counts. */
#include <ctype.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "config/config.h"

enum { GATE_NAME_BYTES_MAX = 64 };

#define ALWAYS_ON "the server always behaves as if it were on"

/* The help of --feature-gates also names those that are ignored. */
static const struct config_gate_row GATES[] = {
    {"AllAlpha", "ALPHA", false, NULL},
    {"AllBeta", "BETA", false, NULL},
    {"CompactHashCheck", "ALPHA", false, NULL},
    {"FastLeaseKeepAlive", "BETA", true, ALWAYS_ON},
    {"InitialCorruptCheck", "ALPHA", false, NULL},
    {"LeaseCheckpoint", "ALPHA", false, NULL},
    {"LeaseCheckpointPersist", "ALPHA", false, ALWAYS_ON},
    {"NonBlockingDefrag", "BETA", true, ALWAYS_ON},
    {"PriorityRequest", "ALPHA", false, ALWAYS_ON},
    {"SetMemberLocalAddr", "ALPHA", false, NULL},
    {"StopGRPCServiceOnDefrag", "ALPHA", false, NULL},
    {"TxnModeWriteWithSharedBuffer", "BETA", true, "LMDB has no read buffer"}};

const struct config_gate_row *config_gate_at(size_t i)
{
    return i < sizeof GATES / sizeof *GATES ? &GATES[i] : NULL;
}

static const struct config_gate_row *gate_named(const char *name)
{
    for (size_t i = 0; i < sizeof GATES / sizeof *GATES; i++) {
        if (strcmp(GATES[i].name, name) == 0) return &GATES[i];
    }
    return NULL;
}

static struct bytes trimmed(const char *text, size_t len)
{
    while (len > 0 && isspace((unsigned char)text[len - 1]))
        len--;
    for (; len > 0 && isspace((unsigned char)*text); len--)
        text++;
    return bytes_of(text, len);
}

/* Takes the next word: 1, or 0 at the end, or E_CONFIG. */
static int next_gate(const char **at, const struct config_gate_row **gate, bool *value,
                     struct errmsg *em)
{
    char name[GATE_NAME_BYTES_MAX];
    const char *word = *at + strspn(*at, ",");
    size_t len = strcspn(word, ",");
    size_t eq = strcspn(word, "=,");
    if (*word == '\0') return 0;
    if (eq == len) {
        errmsg_set(em, "missing bool value for %.*s", (int)len, word);
        return E_CONFIG;
    }
    struct bytes bare = trimmed(word, eq);
    (void)snprintf(name, sizeof name, "%.*s", (int)bare.len, (const char *)bare.data);
    *gate = gate_named(name);
    if (*gate == NULL) {
        errmsg_set(em, "unrecognized feature gate: %s", name);
        return E_CONFIG;
    }
    struct errmsg why = {""};
    if (text_parse_bool(trimmed(word + eq + 1, len - eq - 1), value, &why) < 0) {
        errmsg_set(em, "invalid value of %.*s, err: %s", (int)len, word, why.text);
        return E_CONFIG;
    }
    *at = word + len + (word[len] == ',' ? 1 : 0);
    return 1;
}

int config__check_gates(const struct config *c, struct errmsg *em)
{
    const char *at = c->feature_gates;
    const struct config_gate_row *gate = NULL;
    bool value = false;
    int rc;
    struct errmsg why = {""};
    while ((rc = next_gate(&at, &gate, &value, &why)) > 0)
        continue;
    if (rc < 0) {
        enum config_origin origin = c->origin[CONFIG_feature_gates];
        if (origin != CONFIG_FROM_FILE)
            return config__bad_value(CONFIG_feature_gates, origin, c->feature_gates, why.text, em);
        errmsg_set(em, "%s", why.text);
    }
    if (rc == 0 && config_gate(c, "LeaseCheckpointPersist") && !config_gate(c, "LeaseCheckpoint")) {
        errmsg_set(em, "enabling feature gate LeaseCheckpointPersist requires enabling feature "
                       "gate LeaseCheckpoint");
        return E_CONFIG;
    }
    return rc;
}

bool config__gate_is_named(const struct config *c, const char *name)
{
    const char *at = c->feature_gates;
    const struct config_gate_row *gate = NULL;
    bool value = false;
    while (next_gate(&at, &gate, &value, NULL) > 0) {
        if (strcmp(gate->name, name) == 0) return true;
    }
    return false;
}

bool config_gate(const struct config *c, const char *name)
{
    const char *at = c->feature_gates;
    const struct config_gate_row *own = gate_named(name);
    const struct config_gate_row *gate = NULL;
    bool value = false;
    if (own == NULL) return false;
    bool on = own->on;
    bool named = false;
    while (next_gate(&at, &gate, &value, NULL) > 0) {
        bool stage = strncmp(gate->name, "All", 3) == 0 && strcmp(gate->stage, own->stage) == 0;
        if (gate == own) {
            on = value;
            named = true;
        } else if (stage && !named) {
            on = value;
        }
    }
    return on;
}
