/* The report of a crash, which doc/troubleshooting.md turns into source lines. */
#ifndef OS_FAULT_H
#define OS_FAULT_H

/* From now on a fatal signal, such as that of a failed assertion, stops all threads and writes a
 * report to standard error before it ends the process. The report has no content of memory or
 * registers. A handler that is already there, such as a sanitizer's, stays. Borrows both texts for
 * good. Call it once, before the first other thread. */
void fault_report_crashes(const char *program, const char *version);

/* Aborts, and writes `line` before the report. Any thread. */
_Noreturn void fault_abort(const char *line);

/* Ends the reports of SIGBUS and SIGSEGV with a line that names the store at `path` as a possible
 * cause. Copies `path`. To be called by one thread at a time. */
void fault_explain(const char *path);

/* Lists the calling thread among those that a crash stops. Gives it a stack on which an overflow of
 * its own can be reported, or NULL if it has one or memory is short. Before it ends, the same
 * thread passes the result to fault_stack_free(). */
void *fault_stack_new(void);
void fault_stack_free(void *stack);

#endif
