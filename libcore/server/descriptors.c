/* See descriptors.h. */
#include "server/descriptors.h"

#include <inttypes.h>

#include "base/err.h"
#include "os/proc.h"
#include "server/role.h"
#include "server/server_int.h"

enum {
    /* WAL segments until the next snapshot, the next one, directories to sync, a .snap file, the
     * ballast: without these the member cannot write. */
    FILES_MIN = 12,
    /* With a defragmentation, a received snapshot, WAL readers, log rotation and certificates. */
    FILES_MAX = 48,
    PER_PEER = 16,   /* streams in both directions, pipelines, a snapshot, probes */
    PEER_SHARE = 16, /* this part of all connections is for peers too */
    FOR_METRICS = 8,
    CONNECTIONS_MIN = 2,
    OPEN_PER_THREAD = 8 /* an estimate, for when /proc cannot be read */
};

#define LOG_AGAIN_NS UINT64_C(10000000000)

int server__descriptors_start(struct server *s, struct errmsg *em)
{
    struct descriptors *d = &s->descriptors;
    uint64_t threads = s->net.io_count;
    d->limit = proc_raise_fd_limit();
    if (d->limit == 0) d->limit = UINT64_MAX;
    uint64_t open = proc_open_fds();
    if (open == 0) open = FILES_MAX + s->net.listener_count + OPEN_PER_THREAD * threads;
    /* Each io thread may be reading /proc for /metrics. */
    uint64_t least = open + threads + FILES_MIN + CONNECTIONS_MIN;
    if (d->limit < least) {
        errmsg_set(em,
                   "the limit of open files is %" PRIu64 ", but at least %" PRIu64
                   " are needed; raise it (ulimit -n, LimitNOFILE) or lower --io-threads",
                   d->limit, least);
        return E_FILES;
    }
    uint64_t rest = d->limit - least;
    uint64_t more_files = rest / 2 < FILES_MAX - FILES_MIN ? rest / 2 : FILES_MAX - FILES_MIN;
    d->available = CONNECTIONS_MIN + rest - more_files;
    return 0;
}

/* Counts one peer more than there are: a member may be added while clients hold all the rest. */
static uint64_t peer_count(struct server *s)
{
    struct membership *members = s->face.member.members(s);
    size_t count = membership_count(members);
    membership_unref(members);
    return count > 0 ? count : 1;
}

/* Half of a peer's descriptors are for what it dials. A larger limit leaves more, for forwarded
 * lease requests and for members that this one does not know yet. */
size_t server__descriptors_for_peers(void *server)
{
    struct server *s = server;
    return (size_t)(PER_PEER / 2 * peer_count(s) + s->descriptors.available / PEER_SHARE);
}

static uint64_t connections_max(struct server *s, bool client)
{
    uint64_t available = s->descriptors.available;
    uint64_t kept = server__descriptors_for_peers(s) + PER_PEER / 2 * peer_count(s) +
                    (client ? FOR_METRICS : 0);
    if (peer_count(s) == 1 && kept > available / 2) kept = available / 2;
    return available >= kept + CONNECTIONS_MIN ? available - kept : CONNECTIONS_MIN;
}

bool server__descriptors_spent(struct server *s, size_t open, bool client)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct descriptors *d = &s->descriptors;
    uint64_t most = connections_max(s, client);
    if (open < most) return false;
    uint64_t now = s->clock.mono_ns(s->clock.arg);
    if (!log_limit_admit(&d->refusals, now, LOG_AGAIN_NS, 1)) return true;
    LOG(s->log, LOG_WARN,
        "refusing new connections until others close; raise the limit of open files (ulimit -n, "
        "LimitNOFILE)",
        LOGF_UINT("connections", open), LOGF_UINT("connection-limit", most),
        LOGF_UINT("file-descriptor-limit", d->limit));
    return true;
}
