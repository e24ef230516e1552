/* The rule for clients that read a large response slowly (doc/decisions/load.md).
 *
 * While a client has not read its response, the member holds something for it: a copy of a range
 * in memory or in a file (spool.h), or the read transaction of a snapshot (rpc_snapshot.c).
 * Each of the three has a budget, which all I/O threads share. The owner of a response takes its
 * part of a budget here, and reports every RPC_READER_CHECK_MS whether the client is slow.
 *
 * Time alone ends no response. A client that is not slow keeps what it holds, unless its snapshot
 * has overgrown the store's file. A slow one keeps it until it is needed for something else.
 * A new response may take the part of a budget that slow readers hold. The budget is then
 * overdrawn, and slow readers end at their next check until it is met again. So no thread waits for
 * another, or touches another's responses.
 *
 * Thread: a `struct rpc_reader` belongs to the I/O thread of its response. */
#ifndef RPC_SEND_READER_H
#define RPC_SEND_READER_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct rpc_member;

enum { RPC_READER_CHECK_MS = 100 };

enum rpc_holding { RPC_HOLDS_MEMORY, RPC_HOLDS_FILE, RPC_HOLDS_SNAPSHOT };

/* In bytes, or for snapshots in streams. */
struct rpc_budget {
    int64_t max;
    _Atomic int64_t used;
    _Atomic int64_t slow; /* the part of `used` that slow readers hold */
};

/* The store and its disk, as last measured. */
struct rpc_store_space {
    int64_t file_bytes, in_use_bytes;
    int64_t quota_bytes;     /* 0: none */
    int64_t disk_room_bytes; /* that the file may still grow by */
    int64_t copy_bytes;      /* of that room, which a defragmentation needs; 0 while one runs */
    bool stalled;            /* a commit finds no space on the disk or in the map */
};

/* Returns true if a read of the present file that began at `then` must end, however fast it is: its
 * free pages have taken the file so far beyond the quota that commits, or a defragmentation, would
 * soon find no space. Pure. */
bool rpc_store_is_overgrown(const struct rpc_store_space *then, const struct rpc_store_space *now);

/* The state that the readers of a member share. Any thread. */
struct rpc_readers {
    struct rpc_budget budgets[RPC_HOLDS_SNAPSHOT + 1];
    /* The member sets the rest. */
    const char *dir;                              /* for files; NULL: none is written */
    struct rpc_store_space (*measure)(void *arg); /* gets the `arg` of the member */
    atomic_uint defragmentations;                 /* that have replaced the store's file */
    atomic_bool defragmentation_blocked;          /* by reads of such a replaced file */
    atomic_bool map_blocked;                      /* reads keep the store's map from growing */
};

/* One response. The owner sets `member`, and zeroes the rest. */
struct rpc_reader {
    const struct rpc_member *member;
    enum rpc_holding holding;
    int64_t amount; /* of that budget; 0: it holds nothing */
    bool slow;
    /* The store at the time when the amount was taken: */
    struct rpc_store_space space;
    const void *identity;
    unsigned defragmentations;
};

/* What rpc__reader_take() may use; a set of bits. */
enum {
    RPC_TAKE_HALF = 1,     /* only half of the budget, and nothing near the memory limit */
    RPC_TAKE_FROM_SLOW = 2 /* also what slow readers hold */
};

/* Sets the budgets of a member that may use `memory_bytes` (0: no limit). */
void rpc_readers_set_budgets(struct rpc_readers *all, uint64_t memory_bytes);

/* Takes `amount` for a reader that holds nothing. Returns false if that much is not available.
 * A member without `readers` grants every snapshot, and no copy. */
bool rpc__reader_take(struct rpc_reader *r, enum rpc_holding holding, int64_t amount, unsigned how);

/* Returns the reader's amount, if any, to its budget. */
void rpc__reader_release(struct rpc_reader *r);

/* Records whether the client is `slow`. Returns true, and logs the reason, if the caller must now
 * reset the response and release the reader. A reader that holds nothing stands for a range that
 * delays a compaction, and could not be copied. */
bool rpc__reader_must_end(struct rpc_reader *r, bool slow);

#endif
