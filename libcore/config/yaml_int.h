/* A settings file as a tree of YAML nodes, with aliases and merge keys resolved. */
#ifndef CONFIG_YAML_INT_H
#define CONFIG_YAML_INT_H

#include "base/arena.h"
#include "base/errmsg.h"
#include "config/config.h"

enum {
    YAML_FILE_BYTES_MAX = 8 * 1024 * 1024, /* of the file, and of what its aliases expand to */
    YAML_NODES_MAX = 100000,               /* likewise */
    YAML_DEPTH_MAX = 64
};

enum node_kind { NODE_SCALAR, NODE_LIST, NODE_MAP };

struct node_entry {
    const struct node *key;
    const struct node *value;
    size_t order;       /* position in the file, counting merged entries */
    bool merged;        /* it came through "<<" */
    size_t hidden_line; /* of an earlier entry with this key in the same map; 0: none */
};

struct node {
    enum node_kind kind;
    size_t line;      /* from 1 */
    const char *text; /* of a scalar; "" otherwise */
    bool plain;       /* a scalar without quotes or a string tag: it may be null or a number */
    /* The children as written: a list's items, or a map's keys and values in turn. */
    struct node *first, *last;
    struct node *next; /* sibling, or the next document */
    /* Of a map: sorted by key, with "<<" expanded and only the last entry of each key. */
    struct node_entry *entries;
    size_t entry_count;
    size_t expanded_nodes, expanded_bytes; /* with all children, aliases expanded */
};

struct yaml_file {
    const char *path;
    const struct node *documents; /* the first root; NULL: the file has none */
    size_t broken_line;           /* of an error after the first document; 0: none */
};

/* Reads the file `path`, which may be a pipe. The nodes live in `arena`.
 * Errors: E_CONFIG, with the file, the line and the cause in `em`; E_NOMEM. */
int config__yaml_read(const char *path, struct arena *arena, struct yaml_file *out,
                      struct errmsg *em);

/* Returns whether `n` is one of YAML's spellings of null. */
bool config__yaml_null(const struct node *n);

#endif
