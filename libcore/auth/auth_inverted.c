/* The check of an inverted range, whose end is below its key.
 *
 * Such a range holds no key, but the verdict decides whether the txn around it takes effect, so it
 * must be upstream's. Upstream keeps a user's permissions in a red-black tree, and permits the
 * range if its search finds one that contains the key. The search skips the subtree of every
 * permission that lies wholly between the range's end and its key, so the verdict depends on the
 * shape of the tree. This file builds that tree (CLRS, chapter 13) when such a request occurs. */
#include "auth/auth_int.h"

enum { LEFT, RIGHT };

struct node {
    struct auth__interval keys;
    struct node *parent;
    struct node *child[2];
    bool red;
};

static int side_of(const struct node *n)
{
    return n == n->parent->child[RIGHT];
}

/* Rotates `n` into the place of its parent. */
static void lift(struct node **root, struct node *n)
{
    struct node *parent = n->parent;
    int side = side_of(n);
    *(parent->parent == NULL ? root : &parent->parent->child[side_of(parent)]) = n;
    n->parent = parent->parent;
    parent->child[side] = n->child[!side];
    if (parent->child[side] != NULL) parent->child[side]->parent = parent;
    n->child[!side] = parent;
    parent->parent = n;
}

static void rebalance(struct node **root, struct node *n)
{
    while (n->parent != NULL && n->parent->red) {
        struct node *parent = n->parent;
        struct node *grandparent = parent->parent;
        struct node *uncle = grandparent->child[!side_of(parent)];
        grandparent->red = true;
        if (uncle != NULL && uncle->red) {
            parent->red = uncle->red = false;
            n = grandparent;
            continue;
        }
        if (side_of(n) != side_of(parent)) {
            lift(root, n);
            parent = n;
        }
        parent->red = false;
        lift(root, parent);
        break;
    }
    (*root)->red = false;
}

/* Orders by begin, then by end; an equal interval goes to the right. */
static void insert(struct node **root, struct node *n, struct auth__interval keys)
{
    struct node **place = root;
    *n = (struct node){.keys = keys, .red = true};
    while (*place != NULL) {
        n->parent = *place;
        int order = bytes_cmp(keys.begin, n->parent->keys.begin);
        if (order == 0) order = auth__end_cmp(keys.end, n->parent->keys.end);
        place = &n->parent->child[order >= 0];
    }
    *place = n;
    rebalance(root, n);
}

static bool is_found(const struct node *n, struct bytes key, struct bytes range_end)
{
    if (bytes_cmp(key, n->keys.begin) < 0 || auth__end_cmp(key, n->keys.end) >= 0) return false;
    for (n = n->parent; n != NULL; n = n->parent) {
        if (bytes_cmp(range_end, n->keys.begin) <= 0 && auth__end_cmp(n->keys.end, key) <= 0) {
            return false;
        }
    }
    return true;
}

int auth__check_inverted(const struct auth *a, const struct auth__user *u, enum auth_right right,
                         struct auth__interval range)
{
    size_t capacity = 1;
    for (size_t r = 0; r < u->record.held_count; r++) {
        capacity += ((const struct auth__role *)u->record.held[r])->shown.perm_count;
    }
    struct node *nodes = alloc_new(a->alloc, capacity * sizeof *nodes);
    if (nodes == NULL) return E_NOMEM;
    struct node *root = NULL;
    size_t count = 0;
    for (size_t r = 0; r < u->record.held_count; r++) {
        const struct auth__role *role = (const struct auth__role *)u->record.held[r];
        for (size_t i = 0; i < role->shown.perm_count; i++) {
            if (auth__grants(role, i, right)) insert(&root, &nodes[count++], role->intervals[i]);
        }
    }
    bool found = false;
    for (size_t i = 0; i < count && !found; i++) {
        found = is_found(&nodes[i], range.begin, range.end);
    }
    alloc_free(a->alloc, nodes, capacity * sizeof *nodes);
    return found ? 0 : E_PERMISSION_DENIED;
}
