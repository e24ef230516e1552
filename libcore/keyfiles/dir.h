/* A directory that is brought to one revision of the keys, for export --dir.
 *
 * A comparison takes all keys twice, so that nothing is written unless every key can be a file:
 *
 *   keyfiles_begin(), keyfiles_check() for each key, keyfiles_decide(),
 *   keyfiles_remove_extra(), keyfiles_put() for each key, keyfiles_finish()
 *
 * The caller may give up between any two steps, and begin again. After a comparison,
 * keyfiles_apply() takes only the keys that have changed.
 *
 * The caller leaves out the names that `filter` excludes; those of git are left out in any case.
 * Functions borrow their arguments. Errors are E_NOMEM, E_TOOBIG, those of
 * the file system and those named, with their cause in `em` unless the code says it all. One thread
 * at a time. */
#ifndef KEYFILES_DIR_H
#define KEYFILES_DIR_H

#include <linux/limits.h>

#include "keyfiles/tree.h"
#include "keytext/exclude.h"

struct keyfiles_opts {
    const struct alloc *alloc;
    const char *path;
    struct bytes prefix;
    struct keytext_filter filter;
    bool keeps_list;   /* the directory is locked, and gets the list of list.h */
    bool removes;      /* the listed files of deleted keys; needs `keeps_list` */
    bool allows_empty; /* all of them may be removed */
    /* Unless this is NULL, nothing is changed or locked, and it gets each change instead. */
    keyfiles_change_fn dry_run;
    void *arg;
};

/* Relative paths in byte order, valid until the next keyfiles_begin(). */
struct keyfiles_names {
    struct bytes *items;
    size_t count;
};

struct keyfiles_dir {
    struct keyfiles_list list;    /* the caller may change whether the command is due */
    struct keyfiles_tree tree;    /* the caller resets its counts */
    uint64_t key_count;           /* of the last comparison, without the skipped ones */
    struct keyfiles_names strays; /* see strays.h; set by keyfiles_decide() with `removes` */
    bool is_whole;                /* the files are those of one revision */
    /* private */
    struct keyfiles_opts o;
    size_t kept_count;           /* listed files that were left without a key: excluded ones */
    struct arena arena;          /* of one comparison */
    struct map_bytes unlisted;   /* the files for which no key has come yet */
    struct keyfiles_names extra; /* to be removed */
    /* The last name that was checked. is_key[n]: its first n bytes are a key too. */
    uint8_t last[PATH_MAX];
    size_t last_len;
    bool is_key[PATH_MAX];
};

/* The latest state of a key that has changed. */
struct keyfiles_change {
    bool deleted;
    struct bytes value;
};

/* Borrows what `o` points to until keyfiles_deinit(). `d` must not move. */
void keyfiles_init(struct keyfiles_dir *d, const struct keyfiles_opts *o);
void keyfiles_deinit(struct keyfiles_dir *d);

/* Reads the directory, which may be missing. Errors: those of keyfiles_list_load(). */
int keyfiles_begin(struct keyfiles_dir *d, struct errmsg *em);

/* Takes the next name in key order. Errors: E_INVAL it cannot be a file here. */
int keyfiles_check(struct keyfiles_dir *d, struct bytes name, struct errmsg *em);

/* Finds the strays and the files to remove.
 * Errors: E_EXIST a directory without a list has strays; E_NOTFOUND there is no key, and files
 * would be removed. Both leave `em` to the caller. */
int keyfiles_decide(struct keyfiles_dir *d);

/* Creates the directory if need be, and removes the files of deleted keys. That comes before any
 * write, since a file may have to make way for a directory. */
int keyfiles_remove_extra(struct keyfiles_dir *d, struct errmsg *em);

/* Has the file written by keyfiles_finish() at the latest. An error names its file, which may be an
 * earlier one. */
int keyfiles_put(struct keyfiles_dir *d, struct bytes name, struct bytes value, struct errmsg *em);

/* Makes the changes durable. */
int keyfiles_finish(struct keyfiles_dir *d, struct errmsg *em);

/* Applies `changes`, a map from each name that has changed since the last call to its struct
 * keyfiles_change. Returns false if that takes a comparison, which then finds the cause. */
bool keyfiles_apply(struct keyfiles_dir *d, const struct map_bytes *changes);

#endif
