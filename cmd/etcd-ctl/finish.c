/* The end of a run: the code of its error, a hint, --strict-exit and --error-format. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "ctl.h"

bool ctl_wants_json_errors(size_t count, char *const *words)
{
    static const char FLAG[] = "--error-format=";
    const char *format = getenv("ETCDCTL_ERROR_FORMAT");
    for (size_t i = 0; i < count && strcmp(words[i], "--") != 0; i++) {
        if (strncmp(words[i], FLAG, strlen(FLAG)) == 0) format = words[i] + strlen(FLAG);
        if (strcmp(words[i], "--error-format") == 0 && i + 1 < count) format = words[++i];
    }
    return format != NULL && strcmp(format, "json") == 0;
}

static void keep_code(const struct ctl *ctl, int rc, enum grpc_code code, const struct errmsg *em)
{
    if (em == ctl->error->em) *ctl->error = (struct ctl_error){em, rc, code};
}

int ctl_fail(const struct ctl *ctl, int rc, const struct client_status *st, struct errmsg *em)
{
    keep_code(ctl, rc, st->code, em);
    if (st->code == GRPC_OK) return cli_fail_rc(em, rc);
    client_status_text(st, em->text, sizeof em->text);
    return CLI_ERROR;
}

void ctl_note_cause(struct ctl *ctl, const struct ctl_rpc *rpc, const struct errmsg *why)
{
    ctl->cause = *why;
    ctl->cause_rc = rpc->rc;
    ctl->cause_code = rpc->code;
}

int ctl_fail_as(const struct ctl *ctl, enum cli_exit status, int rc, struct errmsg *em)
{
    keep_code(ctl, rc, err_grpc_code(rc), em);
    return cli_fail(em, status, "%s", err_text(rc));
}

void ctl_forget_error(const struct ctl *ctl, struct errmsg *em)
{
    keep_code(ctl, 0, GRPC_OK, em);
    em->text[0] = '\0';
}

static int strict_status(int status, int rc, enum grpc_code code)
{
    static const struct {
        int rc;
        enum cli_exit status;
    } BY_ERROR[] = {{E_KEY_NOT_FOUND, CLI_NOT_FOUND},  {E_USER_NOT_FOUND, CLI_NOT_FOUND},
                    {E_ROLE_NOT_FOUND, CLI_NOT_FOUND}, {E_AUTH_FAILED, CLI_DENIED},
                    {E_USER_EMPTY, CLI_DENIED},        {E_NO_PASSWORD_USER, CLI_DENIED},
                    {E_AUTH_OLD_REVISION, CLI_DENIED}, {E_COMPACTED, CLI_BAD_REVISION},
                    {E_FUTURE_REV, CLI_BAD_REVISION}};
    for (size_t i = 0; i < sizeof BY_ERROR / sizeof *BY_ERROR; i++) {
        if (BY_ERROR[i].rc == rc) return (int)BY_ERROR[i].status;
    }
    if (code == GRPC_UNAVAILABLE || code == GRPC_DEADLINE_EXCEEDED) return CLI_BAD_CONNECTION;
    if (code == GRPC_PERMISSION_DENIED || code == GRPC_UNAUTHENTICATED) return CLI_DENIED;
    return code == GRPC_NOT_FOUND ? CLI_NOT_FOUND : status;
}

/* Returns the gRPC code that best describes an error of etcd-ctl's own. */
static enum grpc_code own_code(int status)
{
    if (status == CLI_NOT_FOUND) return GRPC_NOT_FOUND;
    if (status == CLI_BAD_REVISION) return GRPC_OUT_OF_RANGE;
    if (status == CLI_CONDITION_FALSE) return GRPC_FAILED_PRECONDITION;
    bool usage = status == CLI_BAD_ARGS || status == CLI_BAD_INPUT || status == CLI_BAD_FEATURE;
    return usage ? GRPC_INVALID_ARGUMENT : GRPC_UNKNOWN;
}

/* Upstream's text for a timeout names no cause, and scripts compare it, so only a terminal gets the
 * hint. A command that reports failures to connect itself, such as doctor, needs none. */
static void hint_at_timeout(struct ctl *ctl)
{
    if (ctl->quiet_connects || ctl->err.json_messages || isatty(STDERR_FILENO) != 1) return;
    cli_put(
        &ctl->err,
        "Hint: the request timed out. The endpoints may be unreachable or slow, or the cluster "
        "may\n"
        "have lost its quorum (a majority of the voters). To find out, run `etcd-ctl doctor` with\n"
        "the same endpoints. A write that has timed out may still take effect.\n");
}

int ctl_finish(struct ctl *ctl, int status, const char *text)
{
    const char *cause = ctl->cause.text;
    if (status == CLI_OK || (*text == '\0' && *cause == '\0')) return status;
    enum grpc_code code = own_code(status);
    struct ctl_error e = *ctl->error;
    if (e.code == GRPC_OK) e = (struct ctl_error){.rc = ctl->cause_rc, .code = ctl->cause_code};
    if (e.code == GRPC_OK && ctl->cause_rc != E_PROTO)
        e = (struct ctl_error){.rc = ctl->cause_rc, .code = err_grpc_code(ctl->cause_rc)};
    if (code == GRPC_UNKNOWN && e.code != GRPC_OK) {
        code = e.code;
        if (ctl->globals.strict_exit) status = strict_status(status, e.rc, code);
    }
    if (e.rc == E_DEADLINE_EXCEEDED) hint_at_timeout(ctl);
    if (!ctl->err.json_messages) return status;
    struct json_writer w = cli_json_begin(&ctl->err);
    json_put_str(&w, "error", *text != '\0' ? text : cause);
    json_put_str(&w, "code", client_code_name(code));
    json_put_int(&w, "exit", status);
    cli_json_end(&ctl->err, &w);
    return status;
}

int ctl_fail_if_strict(const struct ctl *ctl, enum cli_exit status, const char *text,
                       struct errmsg *em)
{
    return ctl->globals.strict_exit ? cli_fail(em, status, "%s", text) : CLI_OK;
}
