/* Look-ups in the error table, and the one place where errno values become ours. */
#include "base/err.h"

#include <errno.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/err_kind.h"

struct err_row {
    const char *symbol;
    const char *text;
    enum grpc_code code;
};

static const struct err_row rows[ERR_ORDINAL_END] = {
    {"E_OK", "ok", GRPC_OK},
#define ERR(symbol, code, text) {#symbol, text, code},
#include "base/err.def"
#undef ERR
};

static const struct err_row unknown = {"E_?", "unknown error", GRPC_UNKNOWN};

/* An errno without a code of its own becomes -(ERRNO_BASE + errno), so that it keeps its text. */
enum { ERRNO_BASE = 1000 };
_Static_assert((int)ERR_ORDINAL_END < ERRNO_BASE, "the two ranges of codes are distinct");

int err_kind(int rc)
{
    if (rc == -(ERRNO_BASE + EDQUOT)) return E_NOSPACE;
    return rc == -(ERRNO_BASE + ENFILE) ? E_FILES : rc;
}

static const struct err_row *row(int rc)
{
    rc = err_kind(rc);
    if (rc > 0 || rc <= -(int)ERR_ORDINAL_END) return &unknown;
    return &rows[-rc];
}

static const char *const errno_texts[] = {
#include "base/errno.def"
};

static const char *errno_text(long long errno_value)
{
    bool listed = errno_value > 0 && (size_t)errno_value < sizeof errno_texts / sizeof *errno_texts;
    return listed ? errno_texts[errno_value] : NULL;
}

const char *err_text(int rc)
{
    const char *text = errno_text(-(long long)rc - ERRNO_BASE);
    if (text != NULL) return text;
    return row(rc)->text;
}

const char *err_symbol(int rc)
{
    return row(rc)->symbol;
}

enum grpc_code err_grpc_code(int rc)
{
    return row(rc)->code;
}

static const struct {
    int errno_value;
    int rc;
} errno_rows[] = {
    {ENOMEM, E_NOMEM},
    {ENOSPC, E_NOSPACE},
    {ENOENT, E_NOENT},
    {ENOTDIR, E_NOT_DIR},
    {EISDIR, E_IS_DIR},
    {EIO, E_IO},
    {EEXIST, E_EXIST},
    {EACCES, E_ACCES},
    {EROFS, E_READ_ONLY},
    {ELOOP, E_LOOP},
    {EINTR, E_INTR},
    {EAGAIN, E_AGAIN},
    {EINPROGRESS, E_AGAIN},
    {EBUSY, E_BUSY},
    {EADDRINUSE, E_BUSY},
    {EADDRNOTAVAIL, E_NOTFOUND},
    {ECONNREFUSED, E_CONNREFUSED},
    {ECONNRESET, E_CLOSED},
    {EPIPE, E_CLOSED},
    {ENOTCONN, E_CLOSED},
    {ECONNABORTED, E_CLOSED},
    {EINVAL, E_INVAL},
    {EFBIG, E_TOOBIG},
    {EMSGSIZE, E_TOOBIG},
    {EMFILE, E_FILES},
    {ETIMEDOUT, E_DEADLINE_EXCEEDED},
    {EOPNOTSUPP, E_UNSUPPORTED},
    {ENOSYS, E_UNSUPPORTED},
    {EAFNOSUPPORT, E_UNSUPPORTED},
};

int err_from_errno(int errno_value)
{
    for (size_t i = 0; i < sizeof errno_rows / sizeof *errno_rows; i++) {
        if (errno_rows[i].errno_value == errno_value) return errno_rows[i].rc;
    }
    return errno_text(errno_value) != NULL ? -(ERRNO_BASE + errno_value) : E_IO;
}
