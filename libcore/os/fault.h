/* A last line for a process that dies of a fault in a mapped file. */
#ifndef OS_FAULT_H
#define OS_FAULT_H

/* From now on SIGBUS and SIGSEGV first write a line to standard error that names the store at
 * `path` as a possible cause, and then end the process as usual. A handler that is already there,
 * such as a sanitizer's, stays. Copies `path`. To be called by one thread at a time. */
void fault_explain(const char *path);

#endif
