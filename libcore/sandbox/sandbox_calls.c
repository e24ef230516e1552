/* The seccomp filter: system calls that a server never needs, and an intruder would.
 *
 * It is a deny-list, since a list of allowed calls breaks with the next C library or name service
 * module. A denied call returns an error; nothing is killed. */
#include <errno.h>
#include <sched.h>
#include <seccomp.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "sandbox/sandbox_int.h"

/* clang-format off */
static const char *const DENIED[] = {
    /* Other processes. */
    "process_vm_readv", "process_vm_writev", "process_madvise", "pidfd_getfd", "kcmp",
    /* Mounts and namespaces. */
    "mount", "umount", "umount2", "mount_setattr", "move_mount", "open_tree", "fsopen", "fsconfig",
    "fsmount", "fspick", "pivot_root", "chroot", "unshare", "setns",
    /* Changes to files that Landlock does not see, or not in every version. */
    "open_by_handle_at", "mknod", "mknodat", "truncate", "truncate64", "chmod", "fchmodat",
    "chown", "chown32", "lchown", "lchown32", "fchownat", "setxattr", "lsetxattr",
    "fsetxattr", "removexattr", "lremovexattr", "fremovexattr",
    /* The identity of the process. */
    "setuid", "setuid32", "setgid", "setgid32", "setreuid", "setreuid32", "setregid", "setregid32",
    "setresuid", "setresuid32", "setresgid", "setresgid32", "setgroups", "setgroups32", "capset",
    "personality",
    /* The machine. */
    "init_module", "finit_module", "delete_module", "kexec_load", "kexec_file_load", "reboot",
    "swapon", "swapoff", "acct", "quotactl", "quotactl_fd", "syslog", "vhangup", "iopl", "ioperm",
    "sethostname", "setdomainname", "settimeofday", "clock_settime", "clock_settime64", "adjtimex",
    "clock_adjtime", "clock_adjtime64",
    /* Large parts of the kernel with a history of exploits. io_uring also bypasses this filter. */
    "bpf", "perf_event_open", "userfaultfd", "io_uring_setup", "io_uring_enter",
    "io_uring_register", "add_key", "request_key", "keyctl", "fanotify_init", "modify_ldt",
    "uselib"};

/* Calls that are newer than Debian's libseccomp, which would skip their names. Since Linux 5.1, a
 * new call has the same number on every architecture that we run on. */
static const int DENIED_NUMBERS[] = {
    452, /* fchmodat2 */
    463, /* setxattrat */
    466, /* removexattrat */
    467, /* open_tree_attr */
    469, /* file_setattr */
};

/* LeakSanitizer stops the threads from a process that traces them, and reports run a symbolizer. */
static const char *const PROCESSES[] = {"execve", "execveat", "ptrace", "fork", "vfork"};
/* clang-format on */

#ifdef __s390__
enum { CLONE_FLAGS_ARGUMENT = 1 };
#else
enum { CLONE_FLAGS_ARGUMENT = 0 };
#endif

/* A name that this libseccomp does not know is skipped. */
static int deny_all(scmp_filter_ctx filter, const char *const *names, size_t count)
{
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        int number = seccomp_syscall_resolve_name(names[i]);
        if (number != __NR_SCMP_ERROR)
            rc = seccomp_rule_add(filter, SCMP_ACT_ERRNO(EPERM), number, 0);
    }
    return rc;
}

/* Denies the call if the bits `mask` of an argument equal `value`. */
static int deny_if(scmp_filter_ctx filter, int number, unsigned argument, uint32_t mask,
                   uint32_t value)
{
    const struct scmp_arg_cmp test = {argument, SCMP_CMP_MASKED_EQ, mask, value};
    return seccomp_rule_add_array(filter, SCMP_ACT_ERRNO(EPERM), number, 1, &test);
}

/* A filter cannot read the flags of clone3(). After ENOSYS, the C library uses clone(). */
static int deny_processes(scmp_filter_ctx filter)
{
    int rc = deny_all(filter, PROCESSES, sizeof PROCESSES / sizeof *PROCESSES);
    if (rc == 0) rc = deny_if(filter, SCMP_SYS(clone), CLONE_FLAGS_ARGUMENT, CLONE_THREAD, 0);
    return rc < 0 ? rc : seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(clone3), 0);
}

static int build(scmp_filter_ctx filter, bool for_sanitizer)
{
    /* Before Linux 5.16, a filter otherwise slows all code with a speculation mitigation. */
    (void)seccomp_attr_set(filter, SCMP_FLTATR_CTL_SSB, 1);
    (void)seccomp_attr_set(filter, SCMP_FLTATR_API_SYSRAWRC, 1);
    int rc = seccomp_attr_set(filter, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ERRNO(EPERM));
    if (rc == 0) rc = deny_all(filter, DENIED, sizeof DENIED / sizeof *DENIED);
    for (size_t i = 0; i < sizeof DENIED_NUMBERS / sizeof *DENIED_NUMBERS && rc == 0; i++)
        rc = seccomp_rule_add(filter, SCMP_ACT_ERRNO(EPERM), DENIED_NUMBERS[i], 0);
    if (rc == 0) rc = deny_if(filter, SCMP_SYS(ioctl), 1, UINT32_MAX, TIOCSTI);
    if (rc == 0) rc = deny_if(filter, SCMP_SYS(socket), 0, UINT32_MAX, AF_PACKET);
    return rc < 0 || for_sanitizer ? rc : deny_processes(filter);
}

void sandbox__deny_calls(struct sandbox *s, bool for_sanitizer)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    int rc = filter == NULL ? -ENOSYS : build(filter, for_sanitizer);
    if (rc == 0) rc = seccomp_load(filter);
    seccomp_release(filter);
    s->seccomp = rc == 0;
    if (rc < 0) sandbox__lacks(s, "seccomp", strerror(-rc));
}
