/* The live view of top. It uses termios and a few ANSI sequences, since a curses library would have
 * to be loaded by every etcd-ctl command.
 *
 * A second thread takes the samples, so that keys and resizes work while a member does not respond.
 * Signals are read from a descriptor, so no handler ever touches the terminal. */
#include <errno.h>
#include <langinfo.h>
#include <locale.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "os/heap.h"
#include "os/signal.h"
#include "os/thread.h"
#include "top.h"

enum { DEFAULT_ROWS = 24, DEFAULT_COLUMNS = 80 };

static const char ENTER[] = "\033[?1049h\033[?25l\033[?7l"; /* second screen, no cursor, no wrap */
static const char LEAVE[] = "\033[?7h\033[?25h\033[?1049l";

struct screen {
    struct top *top; /* the sampler's, while that runs */
    struct cli_out *out;
    enum top_graphs graphs;
    bool has_keys; /* standard input is a terminal, whose settings are in `saved` */
    struct termios saved;
    int signal_fd, frame_fd;
    int ending_signal; /* 0: none */
    struct latch quit;
    struct mutex mutex; /* guards what follows */
    struct top_frame frame;
    bool sampler_ended;
    int sampler_status;
    struct errmsg sampler_error;
};

static void run_sampler(void *arg)
{
    struct screen *s = arg;
    struct top *t = s->top;
    for (bool ended = false; !ended && !latch_wait_for(&s->quit, top_pause_ns(t));) {
        struct errmsg em = {""};
        if (top_pause_ns(t) > 0) continue; /* woken early */
        ended = t->frame.number == t->frames_max;
        int status = ended ? CLI_OK : top_sample(t, &em);
        ended = ended || status != CLI_OK;
        mutex_lock(&s->mutex);
        s->frame = t->frame;
        s->sampler_ended = ended;
        s->sampler_status = status;
        s->sampler_error = em;
        mutex_unlock(&s->mutex);
        (void)eventfd_write(s->frame_fd, 1);
    }
}

/* --- the terminal ----------------------------------------------------------------------------- */

static void enter(struct screen *s)
{
    struct termios keys = s->saved;
    keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    keys.c_cc[VMIN] = 1;
    keys.c_cc[VTIME] = 0;
    if (s->has_keys) (void)tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    cli_put(s->out, ENTER);
}

static void leave(struct screen *s)
{
    cli_put(s->out, LEAVE);
    (void)cli_out_flush(s->out);
    if (s->has_keys) (void)tcsetattr(STDIN_FILENO, TCSANOW, &s->saved);
}

static enum top_graphs graphs_of_locale(void)
{
    locale_t locale = newlocale(LC_CTYPE_MASK, "", (locale_t)0);
    if (locale == (locale_t)0) return TOP_ASCII_GRAPHS;
    bool unicode = strcmp(nl_langinfo_l(CODESET, locale), "UTF-8") == 0;
    freelocale(locale);
    return unicode ? TOP_BLOCK_GRAPHS : TOP_ASCII_GRAPHS;
}

/* Prints the line of `text` at `at`, clipped to `columns`. Returns the offset of the next line. */
static size_t put_line(struct bytes text, size_t at, size_t columns, struct cli_out *out)
{
    size_t used = 0;
    for (size_t size = 0; at < text.len && text.data[at] != '\n'; at += size) {
        (void)text_rune(bytes_of(text.data + at, text.len - at), &size);
        if (used++ < columns) cli_put_bytes(out, bytes_of(text.data + at, size));
    }
    /* At the right edge this would erase the last character. */
    if (used < columns) cli_put(out, "\033[K");
    return at + 1;
}

static void redraw(struct screen *s)
{
    struct winsize size = {0};
    struct cli_out text;
    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    size_t rows = size.ws_row > 0 ? size.ws_row : DEFAULT_ROWS;
    size_t columns = size.ws_col > 0 ? size.ws_col : DEFAULT_COLUMNS;
    cli_out_init(&text, &os_heap, -1);
    mutex_lock(&s->mutex);
    top_draw(&s->frame, s->graphs, columns, &text);
    mutex_unlock(&s->mutex);
    cli_put(&text, s->has_keys ? "\nq quits\n" : "");
    for (size_t row = 1, at = 0; row <= rows; row++) {
        cli_printf(s->out, "\033[%zuH", row);
        at = put_line(buf_bytes(&text.buf), at, columns, s->out);
    }
    (void)cli_out_flush(s->out);
    cli_out_deinit(&text);
}

/* --- events: each function returns whether to continue ---------------------------------------- */

static bool on_signal(struct screen *s)
{
    struct signalfd_siginfo info;
    if (read(s->signal_fd, &info, sizeof info) != sizeof info) return true;
    if (info.ssi_signo == SIGTSTP) {
        leave(s);
        signals_deliver(SIGTSTP);
        (void)signals_mask(SIG_BLOCK, SIGNALS(SIGTSTP));
        enter(s);
    } else if (info.ssi_signo != SIGWINCH) {
        s->ending_signal = (int)info.ssi_signo;
    }
    return s->ending_signal == 0;
}

static bool on_key(void)
{
    char key = 0;
    const ssize_t n = read(STDIN_FILENO, &key, 1);
    return n < 0 ? errno == EAGAIN : n == 1 && key != 'q' && key != 'Q';
}

static bool on_frame(struct screen *s)
{
    eventfd_t count = 0;
    (void)eventfd_read(s->frame_fd, &count);
    mutex_lock(&s->mutex);
    bool ended = s->sampler_ended;
    mutex_unlock(&s->mutex);
    return !ended;
}

static bool on_next_event(struct screen *s)
{
    struct pollfd fds[] = {{s->signal_fd, POLLIN, 0},
                           {s->has_keys ? STDIN_FILENO : -1, POLLIN, 0},
                           {s->frame_fd, POLLIN, 0}};
    if (poll(fds, sizeof fds / sizeof *fds, -1) < 0) return errno == EINTR;
    if (fds[0].revents != 0) return on_signal(s);
    return fds[1].revents != 0 ? on_key() : on_frame(s);
}

/* --- the whole run ---------------------------------------------------------------------------- */

static int show(struct screen *s, struct errmsg *em)
{
    struct thread sampler;
    if (thread_start(&sampler, "sampler", run_sampler, s, em) < 0) return CLI_ERROR;
    enter(s);
    do {
        redraw(s);
    } while (s->out->rc == 0 && on_next_event(s));
    leave(s);
    if (s->ending_signal != 0) signals_deliver(s->ending_signal);
    latch_open(&s->quit);
    thread_join(&sampler);
    *em = s->sampler_error;
    return s->sampler_status;
}

int top_run_screen(struct top *t, struct cli_out *out, struct errmsg *em)
{
    const sigset_t handled = SIGNALS(SIGNALS_STOP, SIGQUIT, SIGTSTP, SIGWINCH);
    struct screen s = {.top = t, .out = out, .graphs = graphs_of_locale(), .frame = t->frame};
    s.has_keys = tcgetattr(STDIN_FILENO, &s.saved) == 0;
    const sigset_t before = signals_mask(SIG_BLOCK, handled);
    latch_init(&s.quit);
    mutex_init(&s.mutex);
    s.signal_fd = signalfd(-1, &handled, SFD_CLOEXEC);
    s.frame_fd = s.signal_fd < 0 ? -1 : eventfd(0, EFD_CLOEXEC);
    int status = s.frame_fd < 0 ? cli_fail_rc(em, err_from_errno(errno)) : show(&s, em);
    if (s.frame_fd >= 0) (void)close(s.frame_fd);
    if (s.signal_fd >= 0) (void)close(s.signal_fd);
    mutex_deinit(&s.mutex);
    latch_deinit(&s.quit);
    (void)signals_mask(SIG_SETMASK, before);
    return status;
}
