/* The handler of fatal signals. The heap and every lock may be broken, and the sandbox allows no
 * helper program, so it formats by itself into static memory. */
#include "os/fault.h"

#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "os/backtrace.h"
#include "os/file_util.h"
#include "os/signal.h"
#include "os/thread.h"

enum {
    STORE_PATH_BYTES_MAX = 4096,
    REPORT_BYTES_MAX = 16 * 1024,
    STACK_BYTES = 64 * 1024,
    THREADS_MAX = 2048, /* further ones go on running while the report is written */
    REPORT_S_MAX = 5    /* standard error may be a pipe that nobody reads */
};

static const struct fatal {
    int signum;
    const char *name;
} FATAL[] = {{SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"},   {SIGABRT, "SIGABRT"}, {SIGILL, "SIGILL"},
             {SIGFPE, "SIGFPE"},   {SIGTRAP, "SIGTRAP"}, {SIGSYS, "SIGSYS"}};
enum { FATAL_COUNT = sizeof FATAL / sizeof *FATAL };

/* A signal handler can reach nothing but static variables. */
static struct {
    const char *program, *version;
    atomic_int thread; /* the first that crashed, which owns the report */
    atomic_int signum;
    atomic_int running[THREADS_MAX]; /* the IDs of the threads; 0: a free place */
    size_t len;
    char store[STORE_PATH_BYTES_MAX];
    char report[REPORT_BYTES_MAX];
} crash;

static _Thread_local const char *last_words; /* of fault_abort() */

/* --- the text --------------------------------------------------------------------------------- */

static void put(const char *text)
{
    while (*text != '\0' && crash.len < sizeof crash.report)
        crash.report[crash.len++] = *text++;
}

static void put_number(const char *before, uint64_t number, unsigned base)
{
    char digits[sizeof "18446744073709551615"] = "";
    char *at = digits + sizeof digits - 1;
    do {
        *--at = "0123456789abcdef"[number % base];
        number /= base;
    } while (number > 0);
    put(before);
    put(at);
}

static void put_signal(const siginfo_t *info)
{
    if (last_words != NULL) put(last_words);
    put("fatal signal: ");
    for (size_t i = 0; i < FATAL_COUNT; i++) {
        if (FATAL[i].signum == info->si_signo) put(FATAL[i].name);
    }
    if (info->si_code > 0) {
        put_number(", code ", (uint64_t)info->si_code, 10);
        put_number(", fault address 0x", (uintptr_t)info->si_addr, 16);
    } else if (info->si_pid != getpid()) {
        put_number(", sent by process ", (uint64_t)info->si_pid, 10);
    }
}

static void put_identity(void)
{
    char thread[THREAD_NAME_BYTES_MAX + 1] = "";
    const struct bytes id = backtrace_build_id();
    put("\nprogram: ");
    put(crash.program);
    put(" ");
    put(crash.version);
    put("\nbuild ID: ");
    for (size_t i = 0; i < id.len; i++)
        put_number(id.data[i] < 16 ? "0" : "", id.data[i], 16);
    (void)prctl(PR_GET_NAME, thread, 0UL, 0UL, 0UL);
    put("\nthread: ");
    put(thread);
    put_number(", ID ", (uint64_t)gettid(), 10);
}

static void put_frame(const char *file, uintptr_t offset)
{
    put("    ");
    if (file == NULL) {
        put("unknown\n");
        return;
    }
    put(file[0] == '\0' ? crash.program : file);
    put_number("+0x", offset, 16);
    put("\n");
}

/* LMDB trusts the pages that it maps, and the kernel can report a failed read of one only by a
 * signal. */
static void put_advice(void)
{
    const bool bus = crash.signum == SIGBUS;
    put("To report this, see \"A program has crashed\" in troubleshooting.md.\n");
    if (crash.store[0] == '\0' || !(bus || crash.signum == SIGSEGV)) return;
    put(bus ? "Error: SIGBUS: the store " : "Error: SIGSEGV: this is a bug, or the store ");
    put(crash.store);
    put(bus ? " cannot be read, is damaged or was cut short; check the kernel's log"
            : " is damaged");
    put("; start the member again: it verifies the store, and repairs it if it can\n");
}

static void write_report(void)
{
    (void)file_write_fd(STDERR_FILENO, bytes_of(crash.report, crash.len));
}

/* --- the handler ------------------------------------------------------------------------------ */

/* Process 1 survives its own signals. abort() ends it by a real fault, which can dump core. */
static _Noreturn void die(int unused)
{
    struct rlimit core;
    for (size_t i = 0; i < FATAL_COUNT; i++)
        (void)signal(FATAL[i].signum, SIG_DFL);
    (void)raise(crash.signum);
    if (getrlimit(RLIMIT_CORE, &core) == 0 && core.rlim_cur > 1) abort();
    _exit(SIGNALS_EXIT_BASE + crash.signum);
}

static void set_deadline(void)
{
    const struct sigaction action = {.sa_handler = die, .sa_flags = SA_ONSTACK};
    (void)sigaction(SIGALRM, &action, NULL);
    (void)signals_mask(SIG_UNBLOCK, SIGNALS(SIGALRM));
    (void)alarm(REPORT_S_MAX);
}

/* The report may wait for its reader, and a broken process must not serve meanwhile. The other
 * threads enter on_fatal() too, and stay there. This follows the walk of the stack, which may need
 * a lock that one of them holds. */
static void stop_other_threads(void)
{
    for (size_t i = 0; i < THREADS_MAX; i++) {
        const int id = crash.running[i];
        if (id != 0 && id != gettid()) (void)syscall(SYS_tgkill, getpid(), id, crash.signum);
    }
}

/* The walk of a damaged stack may fault too. That second call writes what the first has got. */
static void on_fatal(int signum, siginfo_t *info, void *context)
{
    int first = 0;
    if (atomic_compare_exchange_strong(&crash.thread, &first, gettid())) {
        crash.signum = signum;
        set_deadline();
        put_signal(info);
        put_identity();
        put("\nbacktrace:\n");
        backtrace_walk(info, context, put_frame);
    }
    while (crash.thread != gettid())
        (void)pause();
    stop_other_threads();
    put_advice();
    write_report();
    die(0);
}

void fault_report_crashes(const char *program, const char *version)
{
    struct sigaction action = {.sa_sigaction = on_fatal,
                               .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_NODEFER};
    crash.program = program;
    crash.version = version;
    backtrace_init();
    (void)fault_stack_new();
    (void)sigfillset(&action.sa_mask);
    for (size_t i = 0; i < FATAL_COUNT; i++)
        (void)sigdelset(&action.sa_mask, FATAL[i].signum);
    for (size_t i = 0; i < FATAL_COUNT; i++) {
        struct sigaction old;
        if (sigaction(FATAL[i].signum, NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            (void)sigaction(FATAL[i].signum, &action, NULL);
    }
}

void fault_abort(const char *line)
{
    struct sigaction action;
    if (sigaction(SIGABRT, NULL, &action) == 0 && action.sa_sigaction == on_fatal) {
        last_words = line;
    } else {
        (void)file_write_fd(STDERR_FILENO, bytes_str(line));
    }
    abort();
}

void fault_explain(const char *path)
{
    (void)snprintf(crash.store, sizeof crash.store, "%s", path);
}

/* --- threads ---------------------------------------------------------------------------------- */

static void replace_running(int old_id, int new_id)
{
    for (size_t i = 0; i < THREADS_MAX; i++) {
        int seen = old_id;
        if (atomic_compare_exchange_strong(&crash.running[i], &seen, new_id)) return;
    }
}

/* Mapped, so that it takes no memory before a crash. */
void *fault_stack_new(void)
{
    stack_t stack;
    replace_running(0, gettid());
    while (crash.thread != 0)
        (void)pause();
    if (sigaltstack(NULL, &stack) != 0 || (stack.ss_flags & SS_DISABLE) == 0) return NULL;
    void *memory = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (memory == MAP_FAILED) return NULL;
    (void)sigaltstack(&(stack_t){.ss_sp = memory, .ss_size = STACK_BYTES}, NULL);
    return memory;
}

void fault_stack_free(void *stack)
{
    replace_running(gettid(), 0);
    if (stack != NULL && sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL) == 0)
        (void)munmap(stack, STACK_BYTES);
}
