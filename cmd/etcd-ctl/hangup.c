/* A thread that polls standard output for errors; see hangup.h. */
#include "hangup.h"

#include <errno.h>
#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/vfs.h>
#include <unistd.h>

static void observe(void *arg)
{
    struct hangup *h = arg;
    struct pollfd fds[2] = {{.fd = STDOUT_FILENO}, {.fd = h->stop_fd, .events = POLLIN}};
    while (poll(fds, 2, -1) < 0 && errno == EINTR)
        continue;
    if ((fds[0].revents & (POLLERR | POLLHUP)) == 0) return;
    h->seen = true;
    client_interrupt(h->client);
}

/* A FIFO with a name can get another reader, as from a loop that opens it for each line. */
static bool hangup_is_final(void)
{
    struct statfs fs;
    return fstatfs(STDOUT_FILENO, &fs) == 0 &&
           (fs.f_type == PIPEFS_MAGIC || fs.f_type == SOCKFS_MAGIC);
}

void hangup_start(struct hangup *h, struct client *client)
{
    *h = (struct hangup){.client = client, .stop_fd = -1};
    if (!hangup_is_final()) return;
    h->stop_fd = eventfd(0, EFD_CLOEXEC);
    if (h->stop_fd < 0 || thread_start(&h->thread, "hangup", observe, h, NULL) == 0) return;
    (void)close(h->stop_fd);
    h->stop_fd = -1;
}

void hangup_stop(struct hangup *h, int status)
{
    if (h->stop_fd < 0) return;
    const bool seen = h->seen;
    (void)eventfd_write(h->stop_fd, 1);
    thread_join(&h->thread);
    (void)close(h->stop_fd);
    if (seen && status != 0) (void)raise(SIGPIPE);
}
