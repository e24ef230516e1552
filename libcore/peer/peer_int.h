/* Inside the transport. State belongs to the peer thread unless a comment says otherwise; other
 * threads reach it by posting tasks. */
#ifndef PEER_PEER_INT_H
#define PEER_PEER_INT_H

#include "base/assert.h"
#include "base/backoff.h"
#include "base/err.h"
#include "base/histogram.h"
#include "base/log_limit.h"
#include "os/thread.h"
#include "peer/client_int.h"
#include "peer/codec.h"
#include "peer/snapshot.h"

enum {
    PEER_ID_TEXT_BYTES = 17,
    PEER_VERSION_BYTES_MAX = 64,
    PEER_LINEAGE_FIELDS = 2,
    PEER_FIELDS_MAX = 8, /* of a request of ours */
    /* Received messages that the owner has not released. Appends pause first, so that votes and
     * heartbeats still arrive. */
    PEER_HELD_APPEND_BYTES_MAX = 64 * 1024 * 1024,
    PEER_HELD_BYTES_MAX = 128 * 1024 * 1024
};

/* --- members ---------------------------------------------------------------------------------- */

#define PEER_PROMISE_HEADER "X-Etcd-C-Proposals"
#define PEER_PROMISE        "in-term"
/* On the request for a stream: the sender has a new certificate. */
#define PEER_RENEWED_HEADER "X-Etcd-C-Renewed"

/* One connection of a reader. */
struct peer_inlet {
    struct peer_reader *reader;
    struct peer_link *link;   /* NULL: unused */
    struct loop_timer *timer; /* the read timeout, or the next check while reading is paused */
    struct peer_decoder decoder;
    uint64_t woke_ns; /* when it was first heard after its silence; 0: not yet */
    bool streaming;
    bool paused;
    bool replaced; /* it became the former stream without having fallen silent */
};

/* The stream on which this member reads from a peer. The reader dials. */
struct peer_reader {
    struct peer_member *member;
    enum peer_stream kind;
    struct loop_timer *timer; /* the next dial */
    struct peer_inlet inlets[2];
    struct peer_inlet *current; /* has no link between dials */
    /* A stream that fell silent. A peer that was only paused writes to it until it has seen the new
     * dial, so it is read until the peer ends it, or it is silent beside a working successor.
     * With a link that is not streaming, it is instead the dial that will replace `current`. */
    struct peer_inlet *former;
    uint64_t renewals;     /* peer__renewals() at the last dial */
    bool peer_renewed;     /* the peer has got a new certificate since then */
    struct backoff pauses; /* between dials */
    size_t url_index;
    size_t proven_index;  /* of the URL of its last stream */
    bool may_return;      /* it has not gone back to that URL since */
    unsigned reset_dials; /* dials left in which a refusal means that the peer has died */
    int logged_status;    /* of the last refusal, so that it is logged once */
};

/* The stream on which this member writes to a peer, over a connection that the peer dialled. */
struct peer_writer {
    struct peer_member *member;
    struct peer_conn *conn; /* NULL: not attached */
    bool promised;          /* its request had PEER_PROMISE_HEADER */
    struct peer_encoder encoder;
    uint64_t put_bytes;  /* given to the connection */
    uint64_t left_bytes; /* of these, how many had left at the last tick */
    uint64_t stuck_ms;   /* awake time in which none has left */
};

/* Counted by the peer thread, read by any. */
struct peer_counts {
    counter active, activations, disconnects;
    counter sent_bytes, sent_failures, received_bytes, received_failures;
    counter snapshots_sending, snapshots_sent, snapshot_send_failures;
    counter snapshots_receiving, snapshots_received, snapshot_receive_failures;
    counter snapshot_sends, snapshot_receives; /* begun */
    counter round_trip_ns;                     /* smoothed; 0 before the first probe */
    counter dialled;                           /* 1 while it has the role of a peer */
    counter reachable; /* 1 if this member's last dial has opened the stream of messages */
    counter inbound;   /* 1 if the peer has opened the stream of messages at this member */
    counter foreign;   /* 1 if its last response came from another cluster */
    struct histogram round_trip, snapshot_send, snapshot_receive;
};

enum peer_role { PEER_ROLE_NONE, PEER_ROLE_REMOTE, PEER_ROLE_PEER, PEER_ROLE_REMOVED };

/* Another member. The record lives as long as the transport, like the metrics that it holds. */
struct peer_member {
    struct list link; /* changed under `members_lock` */
    struct peer_transport *t;
    raft_id id;
    enum peer_role role;
    struct buf urls; /* comma-separated, zero-terminated; likewise */
    atomic_size_t
        url_index; /* for posts and probes: a new stream's, then the next after a failure */
    _Atomic uint64_t active_since_ns;
    _Atomic uint64_t foreign_since_ns; /* see peer_foreign_since_ns() */
    struct peer_reader readers[PEER_STREAM_COUNT];
    struct peer_writer writers[PEER_STREAM_COUNT];
    bool refuses; /* its streams were reset, dials are refused, and the owner was not told yet */
    bool removal_reported;
    size_t pipeline_count, pipeline_bytes; /* posts in flight */
    struct log_limit drop_lines;
    struct loop_timer *probe_timer;
    uint64_t probe_began_ns; /* 0: no probe is in flight */
    struct log_limit probe_lines;
    /* Its wall clock less our monotonic one, which a step of our own wall clock does not move. */
    _Atomic int64_t clock_offset_ms;
    atomic_bool has_clock;
    struct peer_counts counts;
};

/* --- the transport ---------------------------------------------------------------------------- */

struct peer_acceptor {
    struct peer_transport *t;
    struct peer_listener of;
};

struct peer_transport {
    /* Constant. The pointers of `opts` to URLs, version and listeners are not kept. */
    struct peer_opts opts;
    struct peer_dialer dialer;
    char id_text[PEER_ID_TEXT_BYTES];
    char cluster_text[PEER_ID_TEXT_BYTES];
    char version[PEER_VERSION_BYTES_MAX];
    struct buf urls;

    /* Any thread. */
    struct mutex post_lock;
    bool closed; /* under `post_lock`: no further task is accepted */
    struct mutex members_lock;
    atomic_size_t outbox_bytes; /* of messages on their way to the peer thread */
    atomic_size_t held_bytes;
    atomic_size_t request_count;

    /* The thread that starts and stops. */
    struct thread thread;
    bool started, stopped;

    struct task stop_task;
    struct loop_timer *stop_timer;
    uint64_t stop_ns; /* when flushing ends; 0: not stopping */
    bool down;        /* everything is closed; remaining tasks only clean up */
    struct log_limit mismatch_lines;
    char lineage_text[2 * PEER_ID_TEXT_BYTES];
    char data_text[3 * PEER_ID_TEXT_BYTES];
    struct peer_acceptor acceptors[PEER_LISTENERS_MAX];
    struct list members; /* removed ones last */
    size_t remote_count;
    struct list conns; /* by the time of their last input */
    size_t conn_count;
    size_t body_bytes; /* of their unfinished requests */
    struct list snapshots_out;
    size_t snapshot_in_count;
    struct peer_pool pipeline, requests;
    struct peer_inbox *inbox; /* received messages that were not handed over yet */
};

/* --- peer.c ----------------------------------------------------------------------------------- */

/* Posts a task to the peer thread. Returns false, and does nothing, after the stop. Any thread. */
bool peer__post(struct peer_transport *t, struct task *task);
uint64_t peer__mono_ns(void);
/* Returns a number that grows whenever this member gets a new certificate for its peers. */
uint64_t peer__renewals(const struct peer_transport *t);

/* Fills the headers that identify this member and one more; returns their count. */
size_t peer__fields(struct peer_transport *t, const char *name, const char *value,
                    struct http1_field out[PEER_FIELDS_MAX]);
void peer__id_text(uint64_t id, char out[PEER_ID_TEXT_BYTES]);

/* Appends URLs, separated by commas, and a terminating zero. Errors: as buf_put(). */
int peer__urls_join(struct buf *out, const struct alloc *alloc, const char *const *urls,
                    size_t count);

/* --- peer_lineage.c --------------------------------------------------------------------------- */

#define PEER_LINEAGE_HEADER "X-Etcd-C-History"
#define PEER_DATA_HEADER    "X-Etcd-C-Data"

/* Fills the headers with this member's lineage, valid until the next call. Returns their number. */
size_t peer__lineage_fields(struct peer_transport *t, struct http1_field out[PEER_LINEAGE_FIELDS]);
/* Reads the values of the two headers. One that is missing or malformed gives zeros. */
struct peer_lineage peer__lineage_parse(struct bytes lineage, struct bytes data);
/* Shows `contact` to the owner. Returns false if no raft traffic may pass. */
bool peer__admits(struct peer_transport *t, const struct peer_contact *contact);

/* --- peer_member.c ---------------------------------------------------------------------------- */

struct peer_member *peer__member_find(struct peer_transport *t, raft_id id);
bool peer__is_removed(struct peer_transport *t, raft_id id);
/* Notes an unknown sender as a remote. */
void peer__note_remote(struct peer_transport *t, raft_id id, struct bytes urls);
/* Writes the member's URL at `index`, counted round robin. */
void peer__member_url(const struct peer_member *m, size_t index, char out[PEER_URL_BYTES_MAX]);
/* Moves the posts on to the next URL, unless they have left `url` already. */
void peer__url_failed(struct peer_member *m, const char *url);
void peer__activate(struct peer_member *m);
void peer__deactivate(struct peer_member *m, const char *action, const char *why);
/* Calls on_refused if the peer refuses dials and has closed the streams that it had dialled. */
void peer__check_gone(struct peer_member *m);
/* Returns whether a post to `url` got 204; if not, handles the failure and writes its cause. */
bool peer__post_succeeded(struct peer_member *m, const char *url, const struct peer_response *resp,
                          struct errmsg *em);
/* Describes a failed or refused request, and reports a removal if the status is `gone_status`. */
void peer__refusal(struct peer_member *m, const struct peer_response *resp, int gone_status,
                   struct errmsg *em);
void peer__members_close(struct peer_transport *t);
void peer__members_free(struct peer_transport *t);

/* --- peer_receive.c: the inbox and the stream readers ----------------------------------------- */

/* Returns why the message must be refused, or NULL. */
const char *peer__forbidden(struct peer_transport *t, const struct raft_message *m);
/* Returns the status for that. A sender stops itself at a 403, so only a removed one gets it. */
int peer__forbidden_status(struct peer_transport *t, const struct raft_message *m);
/* Returns the memory that a message holds. Any thread. */
size_t peer__message_bytes(const struct raft_message *m);
/* Takes a message, and adds it to the inbox unless its type is not for the network. */
void peer__inbox_add(struct peer_transport *t, struct raft_message *m);
void peer__inbox_flush(struct peer_transport *t);

/* Errors: E_NOMEM; stop may be called all the same. */
int peer__reader_start(struct peer_member *m, enum peer_stream kind);
/* Returns whether the stream is established, and has not fallen silent. */
bool peer__reader_is_up(const struct peer_reader *r);
/* Dials at once, at the URL of the last stream, because the peer has shown that it is up. */
void peer__reader_hurry(struct peer_reader *r);
void peer__reader_stop(struct peer_reader *r);
const char *peer__stream_name(enum peer_stream kind);

/* --- peer_send.c: the stream writers and the pipeline ----------------------------------------- */

void peer__writer_attach(struct peer_member *m, enum peer_stream kind, struct peer_conn *c);
/* Ends the stream after its queued messages. */
void peer__writer_end(struct peer_writer *w);
/* The connection has failed and is about to be freed. */
void peer__writer_lost(struct peer_writer *w, const char *why);
/* Returns the interval of peer__writer_tick(). */
uint64_t peer__writer_tick_ms(const struct peer_transport *t);
/* Sends a link heartbeat; returns false if nothing has left for the write timeout. */
bool peer__writer_tick(struct peer_writer *w);

/* --- peer_probe.c ----------------------------------------------------------------------------- */

enum { PEER_PROBE_BYTES_MAX = 80 };
extern const struct histogram_scale peer__round_trip_scale;

int peer__probe_start(struct peer_member *m);
/* Probes at once if the owner needs the peer's clock, because the peer has just come up. */
void peer__probe_hurry(struct peer_member *m);
void peer__probe_stop(struct peer_member *m);
/* Writes the body of a response to /raft/probing. */
struct bytes peer__probe_body(char out[PEER_PROBE_BYTES_MAX]);
/* Reads the RFC 3339 time of such a body, to the millisecond. Returns false if it has none. */
bool peer__probe_time_ms(struct bytes body, int64_t *out_ms);

/* --- peer_snapshot_out.c ---------------------------------------------------------------------- */

/* Fails the transfers to `id`. */
void peer__snapshots_cancel(struct peer_transport *t, raft_id id);

#endif
