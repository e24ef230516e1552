/* Walks a stack with the compiler's unwinder, whose tables stay in a stripped program. backtrace()
 * and dladdr() are not used: the one loads a library, and the other takes the loader's lock. */
#include "os/backtrace.h"

#include <link.h>
#include <string.h>
#include <unwind.h>

enum { SEGMENTS_MAX = 64, FRAMES_MAX = 64 };

/* The code of one file. */
struct segment {
    const char *file;
    uintptr_t base, begin, end;
};

/* Constant after backtrace_init(). */
static struct segment segments[SEGMENTS_MAX];
static size_t segment_count;
static struct bytes build_id;

static const void *memory_at(uintptr_t address)
{
    return (const void *)address; /* NOLINT(performance-no-int-to-ptr): ELF gives only numbers */
}

static uintptr_t aligned(uintptr_t address, uintptr_t alignment)
{
    return (address + alignment - 1) & ~(alignment - 1);
}

static void find_build_id(const struct segment *notes, uintptr_t alignment)
{
    for (uintptr_t at = notes->begin; at + sizeof(ElfW(Nhdr)) <= notes->end;) {
        const ElfW(Nhdr) *note = memory_at(at);
        uintptr_t content = aligned(at + sizeof *note + note->n_namesz, alignment);
        if (note->n_type == NT_GNU_BUILD_ID &&
            bytes_eq(bytes_of(note + 1, note->n_namesz), bytes_of("GNU", sizeof "GNU")))
            build_id = bytes_of(memory_at(content), note->n_descsz);
        at = aligned(content + note->n_descsz, alignment);
    }
}

/* The program comes first. */
static int add_file(struct dl_phdr_info *info, size_t size, void *arg)
{
    const bool is_program = segment_count == 0;
    for (size_t i = 0; i < info->dlpi_phnum && segment_count < SEGMENTS_MAX; i++) {
        const ElfW(Phdr) *header = &info->dlpi_phdr[i];
        const uintptr_t begin = info->dlpi_addr + header->p_vaddr;
        const struct segment s = {is_program ? "" : basename(info->dlpi_name), info->dlpi_addr,
                                  begin, begin + header->p_memsz};
        if (header->p_type == PT_NOTE && is_program)
            find_build_id(&s, header->p_align == 8 ? 8 : 4);
        if (header->p_type == PT_LOAD && (header->p_flags & PF_X) != 0)
            segments[segment_count++] = s;
    }
    return 0;
}

void backtrace_init(void)
{
    (void)dl_iterate_phdr(add_file, NULL);
}

struct bytes backtrace_build_id(void)
{
    return build_id;
}

/* --- walking ---------------------------------------------------------------------------------- */

struct walk {
    backtrace_fn visit;
    unsigned count;
};

static struct segment segment_of(uintptr_t address)
{
    for (size_t i = 0; i < segment_count; i++) {
        if (address >= segments[i].begin && address < segments[i].end) return segments[i];
    }
    return (struct segment){.base = address};
}

/* The frames before the interrupted one are the handler's. */
static _Unwind_Reason_Code on_frame(struct _Unwind_Context *frame, void *arg)
{
    struct walk *w = arg;
    int interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(frame, &interrupted);
    if (address == 0 || (w->count == 0 && interrupted == 0)) return _URC_NO_REASON;
    if (interrupted == 0) address--;
    const struct segment s = segment_of(address);
    w->visit(s.file, address - s.base);
    return ++w->count < FRAMES_MAX ? _URC_NO_REASON : _URC_END_OF_STACK;
}

/* A call through a bad pointer faults where there are no tables. If `fault` is the address of such
 * a call, this moves the registers back into the caller, and returns true. */
static bool undo_call(mcontext_t *m, uintptr_t fault)
{
#if defined(__x86_64__)
    if ((uintptr_t)m->gregs[REG_RIP] != fault) return false;
    m->gregs[REG_RIP] = *(const greg_t *)memory_at((uintptr_t)m->gregs[REG_RSP]) - 1;
    m->gregs[REG_RSP] += (greg_t)sizeof(greg_t);
    return true;
#elif defined(__aarch64__)
    enum { LINK_REGISTER = 30 };
    if (m->pc != fault) return false;
    m->pc = m->regs[LINK_REGISTER] - 1;
    return true;
#else
    return false;
#endif
}

void backtrace_walk(const siginfo_t *info, ucontext_t *context, backtrace_fn visit)
{
    const mcontext_t saved = context->uc_mcontext;
    struct walk w = {.visit = visit};
    if (info->si_signo == SIGSEGV && undo_call(&context->uc_mcontext, (uintptr_t)info->si_addr))
        visit(NULL, 0);
    (void)_Unwind_Backtrace(on_frame, &w);
    context->uc_mcontext = saved; /* for a core dump */
}
