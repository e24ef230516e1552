/* The table of advice by step and error; see server/start_advice.h. */
#include "server/start_advice.h"

#include <stddef.h>

#include "base/err.h"
#include "base/err_kind.h"

enum { PATHS = START_UNIX_SOCKET | START_FILE | START_DATA };

static const struct {
    unsigned steps;
    int kind;
    const char *text;
} ADVICE[] = {
    {START_ANY, E_FILES, "raise the limit of open files (ulimit -n, LimitNOFILE)"},
    {START_ANY, E_NOMEM, "give it more memory, or raise its limit (ulimit -v)"},
    {START_TCP | START_UNIX_SOCKET | START_FILE, E_INVAL, "see --help"},
    {START_ANY, E_CONFIG, "see --help"},
    {START_TCP | START_UNIX_SOCKET, E_BUSY,
     "stop the process that uses it, or choose another address"},
    {START_TCP, E_NOTFOUND, "listen on an address of this machine"},
    {START_TCP, E_UNSUPPORTED, "enable this version of IP, or listen on an address of the other"},
    {START_TCP, E_ACCES, "choose a port above 1023, or allow the server to listen on this one"},
    {PATHS, E_NOSPACE, "free some space and start again"},
    {PATHS, E_ACCES, "check its owner and permissions, and the user that runs the server"},
    {PATHS, E_READ_ONLY, "mount it writable, or use another directory"},
    {PATHS, E_NOENT, "check the path, or use another one"},
    {START_UNIX_SOCKET | START_FILE, E_NOT_DIR, "check the path, or use another one"},
    {START_FILE, E_IS_DIR, "name a file instead"},
    {START_DATA, E_TOOBIG, "raise the limit that it exceeds"},
    {START_DATA, E_UNSUPPORTED, "use the program that wrote it, or another directory"},
    {START_DATA, E_NOT_DIR, "move it away, or use another directory"},
    {START_DATA, E_IS_DIR, "move it away, or use another directory"},
    {START_DATA, E_EXIST, "move it away, or use another directory"}};

int server__start_advice(enum start_step step, int rc, struct errmsg *em)
{
    for (size_t i = 0; rc < 0 && i < sizeof ADVICE / sizeof *ADVICE; i++) {
        if ((ADVICE[i].steps & step) != 0 && ADVICE[i].kind == err_kind(rc))
            errmsg_advise(em, rc, ADVICE[i].text);
    }
    return rc;
}
