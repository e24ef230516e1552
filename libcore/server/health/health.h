/* How a running member keeps out of the way when it is unwell, and how it comes back.
 *
 * The rules are in the module `health`, which is deterministic and does no I/O
 * (doc/decisions/health.md). The files here supply its facts and carry out its decisions.
 *
 * The threads that use a disk record when they enter and leave it. At each tick, condition.c passes
 * these times and the free space to the raft half, and exchanges reports with the other members.
 * The result is the member's condition, which tells raft whether to lead or vote, and tells the I/O
 * threads which requests to refuse (rpc/admit/admit.h). corrupt.h finds a store that differs from
 * the others', by comparing hashes.
 *
 * A member that starts without its files may already have voted, and must not vote twice.
 * blank_query.c asks the others whether it has run before. With --auto-rejoin, a member that has
 * lost its data replaces itself: rejoin.c ends the present run, and lobby.c negotiates a new member
 * ID with the others before the member is opened again. */
#ifndef SERVER_HEALTH_HEALTH_H
#define SERVER_HEALTH_HEALTH_H

#include "base/err.h"
#include "health/rejoin.h"
#include "peer/exchange.h"

struct disk_calls;
struct server;
struct server_end;

/* --- condition.c --- */

/* Takes the open store and WAL for the member's own from now on. Errors: those of the disk. */
int server__watch_files(struct server *s, struct errmsg *em);
/* The thread that owns `calls` begins to use its disk, has synced, and stops using it. */
void server__disk_enter(struct server *s, struct disk_calls *calls);
void server__disk_synced(struct disk_calls *calls, uint64_t took_ns);
void server__disk_leave(struct disk_calls *calls);
/* Returns for how long it has been using the disk, or 0. Any thread. */
int64_t server__disk_running_ns(const struct server *s, const struct disk_calls *calls);
/* Tells the raft half about the disks without waiting for a tick. Any thread. */
void server__space_changed(struct server *s);
/* Looks for threads that wait for a read of the store. Control thread, at each tick. */
void server__stall_tick(struct server *s);
/* Ticks the raft half, with the state of the disks, and sends its reports. Raft actor. */
void server__raft_tick(struct server *s);
/* Begins to write the lineage and the mark of divergence, if they have changed. Raft actor. */
void server__save_marks(struct server *s);
/* Serves POST PEERS_CONDITION_PATH. Peer thread. */
void server__serve_report(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req);

/* --- rejoin.c, lobby.c: --auto-rejoin. Control thread, unless noted. --- */

void server__rejoin_init(struct server *s, const struct server_end *last);
/* Returns true if there is a WAL, or if that cannot be told. */
bool server__has_wal(const struct server *s);
/* Takes the place of server__ask_cluster(). Errors: as server__lobby(); E_AGAIN with `again`. */
int server__rejoin_start(struct server *s, bool has_wal, struct errmsg *em);
/* Blocks until the member may found its cluster, or has learned its IDs and peers to join. Returns
 * 1 if a WAL or an unfinished restore has appeared meanwhile, or the old data has gone.
 * Errors: E_CONFIG it stays out; E_UNSUPPORTED; those of listening and of the disk. */
int server__lobby(struct server *s, struct errmsg *em);
/* The start has failed with `em`, because the files are beyond repair. May set `again`. */
void server__rejoin_after_damage(struct server *s, const struct errmsg *em);
/* The member has opened its files. Deletes a ticket that this start has not honoured. */
void server__rejoin_after_boot(struct server *s);
/* After a run with the outcome `rc`: sets `end->rejoins`, and returns the outcome for the caller.
 * If the member has lost entries, the next start of the program is a rejoin. */
int server__rejoin_end(struct server *s, int rc, struct server_end *end, struct errmsg *em);
/* Returns true, and sets `again`, if the member must stop now in order to rejoin. May end the
 * process for a volume that has appeared. At each tick. */
bool server__rejoin_is_due(struct server *s);
/* Returns the error of a start with the data of a removed member, E_IO. */
int server__removed_error(struct server *s, struct errmsg *em);
/* Returns true while the member is a learner in place of a voter. Clients wait until that ends. */
bool server__awaits_promotion(struct server *s);
/* After each tick of the raft half. Raft actor. */
void server__rejoin_tick(struct server *s);
/* Returns what the rules of a rejoin need to know. Gives a reference in `*members`, from which the
 * result borrows. Raft actor. */
struct health_rejoin_view server__rejoin_view(struct server *s, struct membership **members);

/* --- blank_query.c --- */

/* A member that is not blank adds this header to its response to a peer's GET /members. */
#define PEERS_HAS_LOG_HEADER "X-Etcd-Has-Log"

/* --- rejoin_answer.c --- */

/* The header in which a lobby returns its nonce. */
#define PEERS_NONCE_HEADER "X-Etcd-Rejoin-Nonce"

/* Serve POST PEERS_REJOIN_PATH. Any thread. */
void server__serve_rejoin(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req);
void server__respond_rejoin(struct server *s, struct peer_exchange *x,
                            const struct health_rejoin_answer *a);

#endif
