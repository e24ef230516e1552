/* The session of a command that waits, such as `lock`: it handles the signals in one place, and
 * keeps a lease alive.
 *
 * The main thread only waits for events. A job that talks to the cluster runs on a second thread,
 * so that a signal, a timeout or the loss of the lease can cancel the job. A third thread renews
 * the lease over its own connections, so that a blocked job cannot make the lease expire. Unless
 * noted, the functions belong to the main thread. */
#ifndef ETCD_CTL_SESSION_H
#define ETCD_CTL_SESSION_H

#include <stdatomic.h>

#include "../ctl.h"
#include "client/lease.h"
#include "os/signal.h"
#include "os/thread.h"

#define SESSION_NEVER UINT64_MAX

enum session_event {
    SESSION_DONE,   /* the job has ended */
    SESSION_SIGNAL, /* see `signal` */
    SESSION_CHILD,  /* a child process may have ended */
    SESSION_LOST,   /* the lease is gone or overdue, or session_lose() was called; reported once */
    SESSION_TIMEOUT
};

struct session;

/* Returns an exit code. It may use `ctl->client`, `ctl->arena` and the printer, and must return
 * when the client is interrupted. */
typedef int (*session_job)(struct session *s, void *arg, struct errmsg *em);

struct session {
    struct ctl *ctl;
    pthread_t main;
    sigset_t signals;
    siginfo_t signal; /* of the last SESSION_SIGNAL */

    session_job job;
    void *job_arg;
    struct thread job_thread;
    bool job_started; /* its thread has yet to be joined */
    int job_status;
    struct errmsg *job_error;
    atomic_bool job_done;

    int64_t lease; /* 0 before it is granted */
    /* Belongs to the renewer's thread, which runs while the keeper has a client. */
    struct client_keeper keeper;
    struct errmsg loss; /* once `lost`: why renewals failed; empty if the lease is gone */
    struct thread renewer_thread;
    atomic_bool closing;
    atomic_bool lost;
    bool loss_reported;
    bool revoked; /* session_close() has found the lease alive, and ended it */
    bool hurries; /* session_close() gives the revocation one short try */
};

/* Reports these signals as SESSION_SIGNAL too, unless the process ignores them. */
void session_take_signals(struct session *s, sigset_t more);

/* Blocks the session's signals for the rest of the process, and connects `ctl` unless it is
 * connected. Returns an exit code. */
int session_open(struct session *s, struct ctl *ctl, struct cli_call *call, struct errmsg *em);

/* Cancels the job, stops the renewals and revokes the lease, if there is one, which deletes its
 * keys. Sets `lost` if the lease was gone already. Returns an exit code. */
int session_close(struct session *s, struct errmsg *em);

/* Cancels the job and stops the renewals, so that another job can call session_grant(). Until that
 * succeeds, session_close() still revokes the old lease. */
void session_abandon(struct session *s);

/* Ends the process by the signal `number` if that is SIGHUP, SIGINT or SIGTERM, so that a parent
 * sees the cause. Otherwise returns a shell's exit code for the signal. */
int session_end_by(int number);

/* Waits for the next event. */
enum session_event session_wait(struct session *s, uint64_t deadline_ns);

/* Starts a job that runs until it ends or the session is closed; one at a time. Borrows `arg` and
 * `em` until then. Returns false, with the reason in `em`, if there is no thread for it. */
bool session_start(struct session *s, session_job job, void *arg, struct errmsg *em);

/* Cancels the job, if one runs, and waits for its end. */
void session_finish_job(struct session *s);

/* Runs a job until it ends, or cancels it at the first other event. Returns that event; with
 * SESSION_DONE, `job_status` and `em` are the job's result. */
enum session_event session_run(struct session *s, session_job job, void *arg, uint64_t deadline_ns,
                               struct errmsg *em);

/* --- for jobs --------------------------------------------------------------------------------- */

/* Grants the session's lease and starts its renewal. Returns an exit code. */
int session_grant(struct session *s, int64_t ttl_s, struct errmsg *em);

/* Sets `lost`, and wakes the main thread for SESSION_LOST. */
void session_lose(struct session *s);

/* Fails if no endpoint accepts a connection within --command-timeout. Returns an exit code. */
int session_reach(struct session *s, struct errmsg *em);

#endif
