/* The check of whether anybody can log in as root.
 *
 * Only a login shows an empty password. A refused one is logged as a denial, so it is tried at one
 * member, and not at all if the answer is known. */
#include "base/err.h"
#include "diagnosis/diagnosis_int.h"

#define NOT_EMPTY "root cannot log in with an empty password"
#define NO_AUTH   "authentication is not enabled"

/* Returns the text of the answer if the member's facts give it, or NULL. */
static const char *known_answer(const struct diagnosis_member *p)
{
    struct prom_sample revision;
    size_t at = 0;
    if (p->knows_root) return NOT_EMPTY;
    const bool known = p->serves && !p->proxy &&
                       prom_next(p->metrics, "etcd_debugging_auth_revision", &at, &revision);
    return known && revision.value <= 1 ? NO_AUTH : NULL; /* there has never been a user */
}

/* A login needs a quorum. A caller without credentials is refused before that shows. */
static bool may_take_login(const struct diagnosis_member *p)
{
    return p->serves || p->rc == E_USER_EMPTY || p->read_rc == E_USER_EMPTY;
}

static enum diagnosis_query choose_member(struct diagnosis *d)
{
    const struct diagnosis_member *const *members = d->cluster->members;
    size_t chosen = d->cluster->count;
    for (size_t i = 0; i < d->cluster->count; i++) {
        const char *answer = members[i]->foreign ? NULL : known_answer(members[i]);
        d->asked[i] = false;
        if (answer != NULL) PASS(d, "%s", answer);
        if (chosen == d->cluster->count && may_take_login(members[i])) chosen = i;
    }
    if (!diagnosis__found_nothing(d)) return DIAGNOSIS_DONE;
    if (chosen == d->cluster->count) {
        diagnosis__skip(d);
        return DIAGNOSIS_DONE;
    }
    d->asked[chosen] = true;
    d->state->login_at = chosen;
    return DIAGNOSIS_EMPTY_LOGIN;
}

enum diagnosis_query diagnosis__root_password(struct diagnosis *d)
{
    if (d->state->round == 0) return choose_member(d);
    const struct diagnosis_member *p = d->cluster->members[d->state->login_at];
    const int rc = d->answers[d->state->login_at].login_rc;
    if (rc == 0) {
        diagnosis__find(d, DIAGNOSIS_BROKEN, NULL,
                        "set a password at once, with `user passwd root`",
                        "root has an empty password, so anybody can log in as root");
    } else if (rc == E_AUTH_FAILED || rc == E_NO_PASSWORD_USER) {
        PASS(d, NOT_EMPTY);
    } else if (rc == E_AUTH_NOT_ENABLED) {
        PASS(d, NO_AUTH);
    } else {
        diagnosis__find(
            d, DIAGNOSIS_SKIPPED, p,
            "resolve the other findings first; this check needs a member that takes logins",
            "did not answer a login: %s", p->why.text);
    }
    return DIAGNOSIS_DONE;
}
