/* Runs a program on a disk whose syncs are slow or hang: `baddisk CONTROL PROGRAM [ARGUMENT...]`.
 *
 * While the file CONTROL exists, it holds "MILLISECONDS TEXT". Each sync of a file
 * whose path contains TEXT then waits that long, or until CONTROL is removed. A preloaded library
 * cannot do this to a Go program, so a seccomp filter hands those calls to a supervising process.
 * PROGRAM keeps the process ID, and the supervisor ends with it. Needs Linux 5.19. */
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { HELD_MAX = 64, TEXT_BYTES = 4096, POLL_MS = 2 };

struct held {
    __u64 id;
    long due_ms;
};

static long now_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* Returns the descriptor on which the calls arrive, or -1. */
static int intercept_syncs(void)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)};
    const struct sock_fprog program = {sizeof code / sizeof *code, code};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) return -1;
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                        SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
                        &program);
}

static long delay_ms(const char *control, const struct seccomp_notif *call)
{
    char rule[TEXT_BYTES] = "";
    char link[64];
    char path[TEXT_BYTES] = "";
    char *text = NULL;
    int fd = open(control, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    bool has_rule = read(fd, rule, sizeof rule - 1) > 0;
    (void)close(fd);
    (void)snprintf(link, sizeof link, "/proc/%u/fd/%llu", call->pid, call->data.args[0]);
    if (!has_rule || readlink(link, path, sizeof path - 1) < 0) return 0;
    long ms = strtol(rule, &text, 10);
    return strstr(path, text + strspn(text, " ")) != NULL ? ms : 0;
}

/* Lets the calls continue that are due, and returns the number of the others. */
static size_t release(int calls, struct held *held, size_t count, long until_ms)
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct seccomp_notif_resp go = {.id = held[i].id,
                                        .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        if (held[i].due_ms <= until_ms)
            (void)ioctl(calls, SECCOMP_IOCTL_NOTIF_SEND, &go);
        else
            held[kept++] = held[i];
    }
    return kept;
}

/* Returns when `program`, a pidfd, has ended. A sandboxed program cannot signal its death. */
static void supervise(int calls, int program, const char *control)
{
    struct held held[HELD_MAX];
    size_t count = 0;
    for (;;) {
        struct pollfd p[] = {{.fd = calls, .events = count < HELD_MAX ? POLLIN : 0},
                             {.fd = program, .events = POLLIN}};
        struct seccomp_notif call = {0};
        (void)poll(p, 2, count > 0 ? POLL_MS : -1);
        if (p[1].revents != 0) return;
        if (p[0].revents != 0 && ioctl(calls, SECCOMP_IOCTL_NOTIF_RECV, &call) == 0)
            held[count++] = (struct held){call.id, now_ms() + delay_ms(control, &call)};
        count = release(calls, held, count, access(control, F_OK) == 0 ? now_ms() : __LONG_MAX__);
    }
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        (void)fputs("usage: baddisk CONTROL PROGRAM [ARGUMENT...]\n", stderr);
        return 2;
    }
    int program = (int)syscall(SYS_pidfd_open, getpid(), 0);
    int calls = program < 0 ? -1 : intercept_syncs();
    pid_t child = calls < 0 ? -1 : fork();
    if (child == 0) {
        supervise(calls, program, argv[1]);
        return 0;
    }
    if (child > 0) (void)execvp(argv[2], argv + 2);
    perror("baddisk");
    return 1;
}
