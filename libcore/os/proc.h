/* What the system says about this process: the process_* metrics. */
#ifndef OS_PROC_H
#define OS_PROC_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/errmsg.h"

struct proc_stats {
    double cpu_s;        /* user and system */
    double start_time_s; /* since the Unix epoch */
    uint64_t resident_bytes;
    uint64_t virtual_bytes;
    uint64_t virtual_bytes_max; /* UINT64_MAX: no limit */
    uint64_t open_fds;
    uint64_t max_fds;
    /* Of all interfaces of the network namespace, as upstream's collector counts. */
    uint64_t network_receive_bytes;
    uint64_t network_transmit_bytes;
};

/* Reads /proc/self. What cannot be read is 0. E_IO when there is no /proc. Any thread; a few system
 * calls. */
int proc_stats_read(struct proc_stats *out);

/* Returns the number of open file descriptors, or 0 without /proc. Any thread. */
uint64_t proc_open_fds(void);

/* Resident memory that belongs to no file, as the system counts it: exact to a few pages a thread. Any thread; three system
 * calls. E_IO when there is no /proc; E_UNSUPPORTED where mapped files are not counted apart, as
 * under gVisor. */
int proc_anonymous_bytes(uint64_t *out);

/* Returns for how long the calling thread has been ready to run without having a processor, or 0
 * if the kernel does not report that. A few system calls. */
uint64_t proc_thread_queued_ns(void);

/* Processors that this process may use, by its affinity mask and its cgroup's quota; 0 when
 * unknown. */
unsigned proc_cpu_count(void);

/* Opens /dev/null for those of the descriptors 0, 1 and 2 that are closed, so that no file that is opened later takes the
 * place of one, and gets what is written for people. Call first in main(). Errors: of open(). */
int proc_hold_std_fds(void);

/* Raises the soft limit of open descriptors to the hard one; returns the limit now in force. */
uint64_t proc_raise_fd_limit(void);

/* Appends the words of the command line, each with a zero behind it. E_IO, or as buf_put(). */
int proc_cmdline(struct buf *out);

/* True when no limit keeps the process from locking all of its address space. */
bool proc_may_lock_all(void);

/* Keeps all memory, present and to come, out of swap; what is only mapped is locked once it is touched. Errors: E_ACCES,
 * E_NOMEM, as RLIMIT_MEMLOCK says. */
int proc_lock_memory(struct errmsg *em);

#endif
