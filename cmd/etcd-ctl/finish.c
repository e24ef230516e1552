/* The end of a run: --strict-exit and --error-format.
 *
 * Commands pass errors on as text, with context in front. The texts of the server and of the client
 * library are a fixed set, so the kind of an error is recovered from its text in this one place. */
#include <string.h>

#include "base/err.h"
#include "ctl.h"

static const char SERVER_PREFIX[] = "etcdserver: ";
static const char STATUS_PREFIX[] = "rpc error: code = ";

static const char *variable(const struct ctl *ctl, const char *name_and_equals)
{
    size_t len = strlen(name_and_equals);
    for (char *const *at = ctl->environ; *at != NULL; at++) {
        if (strncmp(*at, name_and_equals, len) == 0) return *at + len;
    }
    return "";
}

bool ctl_wants_json_errors(const struct ctl *ctl, size_t count, char *const *words)
{
    static const char FLAG[] = "--error-format=";
    const char *format = variable(ctl, "ETCDCTL_ERROR_FORMAT=");
    for (size_t i = 0; i < count && strcmp(words[i], "--") != 0; i++) {
        if (strncmp(words[i], FLAG, strlen(FLAG)) == 0) format = words[i] + strlen(FLAG);
        if (strcmp(words[i], "--error-format") == 0 && i + 1 < count) format = words[++i];
    }
    return strcmp(format, "json") == 0;
}

/* Returns the error of the server or the client library that `text` quotes, or 0. */
static int quoted_error(const char *text)
{
    int found = 0;
    size_t found_len = 0;
    for (int rc = -1; rc > -ERR_ORDINAL_END; rc--) {
        const char *known = err_text(rc);
        bool remote = strncmp(known, SERVER_PREFIX, strlen(SERVER_PREFIX)) == 0 ||
                      rc == E_DEADLINE_EXCEEDED || rc == E_NO_PASSWORD_USER;
        if (!remote || strlen(known) <= found_len || strstr(text, known) == NULL) continue;
        found = rc;
        found_len = strlen(known);
    }
    return found;
}

/* Returns the gRPC code of the error that `text` quotes, or GRPC_UNKNOWN. */
static enum grpc_code quoted_code(const char *text)
{
    const char *status = strstr(text, STATUS_PREFIX);
    for (enum grpc_code code = GRPC_CANCELED; status != NULL && code <= GRPC_UNAUTHENTICATED;
         code++) {
        const char *name = client_code_name(code);
        if (strncmp(status + strlen(STATUS_PREFIX), name, strlen(name)) == 0) return code;
    }
    int rc = quoted_error(text);
    return rc == 0 ? GRPC_UNKNOWN : err_grpc_code(rc);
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

int ctl_finish(struct ctl *ctl, int status, const char *text)
{
    const char *cause = ctl->cause.text;
    if (status == CLI_OK || (*text == '\0' && *cause == '\0')) return status;
    enum grpc_code code = own_code(status);
    if (code == GRPC_UNKNOWN) {
        const char *source = *cause != '\0' && quoted_code(text) == GRPC_UNKNOWN ? cause : text;
        code = quoted_code(source);
        if (ctl->globals.strict_exit) status = strict_status(status, quoted_error(source), code);
    }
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
