/* The parts of make-mirror: writing to the destination (write.c), following the source
 * (follow.c), recognizing the destination (dest.c) and the checkpoint file (checkpoint.c). One
 * thread.
 *
 * Unless noted, functions return 0 or an error with its text in `m->em`. */
#ifndef ETCD_CTL_MIRROR_H
#define ETCD_CTL_MIRROR_H

#include "../change/writer.h"
#include "../keys/pager.h"
#include "follow/mark.h"
#include "plan/rules.h"

struct mirror_values {
    struct bytes prefix, dest_prefix, checkpoint_file, max_deletes;
    struct bytes cert, key, cacert, user, password;
    int64_t revision, max_txn_ops;
    bool no_dest_prefix, insecure_transport, once, delete_extra;
    bool dry_run, allow_empty, allow_root, keep_leased;
};

/* 0: not known. */
struct mirror_lineages {
    uint64_t source; /* to which the mirror's revision belongs */
    uint64_t dest;   /* when it was last seen */
};

struct mirror {
    struct ctl *ctl; /* its client is the source */
    const struct mirror_values *v;
    struct errmsg *em;
    struct client *dest;
    struct plan_rules rules; /* their prefix replaces v->prefix */
    uint64_t timeout_ns;     /* of a request; 0: none */
    uint64_t source_id, dest_id;
    uint64_t checked_id; /* of the destination at the last mirror_check_loop(); 0: there was none */

    int64_t revision;      /* of the source, up to which the destination is complete */
    bool copying;          /* the destination has only a part of `revision` so far */
    int64_t dest_revision; /* of the destination, when it was last seen; 0: not known */
    bool dest_went_back;   /* since then, so it has lost writes */
    /* Of a put at a destination with the source's cluster ID, until the watch has passed it. */
    int64_t own_revision;
    int64_t saved; /* the revision in the checkpoint file */
    struct mirror_lineages lineages;
    struct mirror_lineages saved_lineages; /* in the file beside the checkpoint */
    struct follow_mark mark;               /* the newest change that the destination has got */
    bool mark_is_unsaved;
    bool hides_lineage; /* the destination denies its status to this user */

    struct writer revisions; /* that come after the copy */
    struct buf key;          /* the last one, with the destination's prefix */
    uint64_t written, reported_ns;
    uint64_t unleased; /* keys that were copied without their lease */
    bool is_refused;   /* the plan has refused a comparison */
};

/* --- write.c --- */

/* Needs `dest`. `m` must not move. */
void mirror_init(struct mirror *m);
void mirror_deinit(struct mirror *m);

/* Returns a pager of the destination's keys, or else of the source's at `revision`. */
struct key_pager mirror_keys(const struct mirror *m, bool of_dest, int64_t revision);

/* Adds the change of an event to `revisions`. */
int mirror_add(struct mirror *m, const Mvccpb__Event *event);
/* Prints the number of keys written, if that is due. */
void mirror_report(struct mirror *m);
void mirror_print_count(struct mirror *m);

/* Copies the source at `m->revision` (0: the latest, which is filled in). With `compare`, reads the
 * destination too, and writes only what differs, in batches. If the plan refuses the deletions of
 * --delete-extra, fails with E_INVAL, and changes neither the destination nor the checkpoint. */
int mirror_copy(struct mirror *m, bool compare);
/* Lists what a comparison with the latest revision would change, and fails where it would be
 * refused. */
int mirror_list(struct mirror *m);
/* Checks that the destination has the source's keys of `m->revision`. */
int mirror_verify(struct mirror *m);

/* --- follow.c --- */

/* Applies the changes after `m->revision`, up to revision `until` or, with INT64_MAX, until an
 * error or `m->dest_went_back`.
 * Errors: E_COMPACTED; E_FUTURE_REV the source was restored, or is another cluster, and
 * `m->source_id` and `m->lineages` then describe the present one; others. */
int mirror_follow(struct mirror *m, int64_t until);

/* --- dest.c --- */

/* Fails with E_INVAL if the mirror would read its own writes. Call it before the first write, and
 * whenever the destination has other data than before. It may put and delete a key of its own at
 * the destination. */
int mirror_check_loop(struct mirror *m);
/* The same if the source's event at `revision` is the mirror's own write. A proxy's namespace can
 * hide such a loop from the other check. */
int mirror_check_event(struct mirror *m, int64_t revision);
/* Updates `lineages.dest`, and returns whether it was another one. A destination that does not
 * tell counts as unchanged. */
bool mirror_dest_was_restored(struct mirror *m);

/* --- checkpoint.c; all do nothing without --checkpoint-file --- */

/* Sets `revision`, `copying`, `saved`, `lineages` and `mark` if the file exists.
 * Errors: E_INVAL it is another mirror's, or not a checkpoint. */
int mirror_load(struct mirror *m);
/* Replaces the file, durably, and then records `lineages` and `mark` if they have changed. */
int mirror_save(struct mirror *m);
/* Records `lineages` if they have changed. The checkpoint must already show a copy that is due. */
int mirror_save_lineages(struct mirror *m);

#endif
