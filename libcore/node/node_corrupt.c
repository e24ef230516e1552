/* Verdicts of the corruption checks (node/node_corrupt.h). */
#include "node/node_corrupt.h"

#include "node/node_int.h"

static bool comparable(const struct node_hash *own, const struct node_hash *other)
{
    ASSERT(own->member_id != 0);
    return other->answer.compact_rev == own->answer.compact_rev;
}

const struct node_hash *node_hash_mismatch(const struct node_hash *own,
                                           const struct node_hash *peers, size_t count)
{
    ASSERT(peers != NULL || count == 0);
    for (size_t i = 0; i < count; i++) {
        if (comparable(own, &peers[i]) && peers[i].answer.hash != own->answer.hash)
            return &peers[i];
    }
    return NULL;
}

enum node_agreement node_hash_agreement(const struct node_hash *own, const struct node_hash *peers,
                                        size_t count, bool sole_voter)
{
    size_t equal = 1;
    size_t different = 0;
    ASSERT(peers != NULL || count == 0);
    for (size_t i = 0; i < count; i++) {
        if (!comparable(own, &peers[i])) continue;
        ++*(peers[i].answer.hash == own->answer.hash ? &equal : &different);
    }
    if (equal <= different) return NODE_HASH_DIFFERS;
    return equal > 1 || sole_voter ? NODE_HASH_AGREES : NODE_HASH_UNKNOWN;
}

/* Item `count` stands for the leader. */
static const struct node_hash *hash_at(const struct node_hash *own, const struct node_hash *peers,
                                       size_t count, size_t i)
{
    ASSERT(i <= count);
    return i == count ? own : &peers[i];
}

static size_t votes_for(const struct node_hash *own, const struct node_hash *peers, size_t count,
                        uint32_t hash)
{
    size_t votes = 0;
    for (size_t i = 0; i <= count; i++) {
        const struct node_hash *h = hash_at(own, peers, count, i);
        votes += comparable(own, h) && h->answer.hash == hash;
    }
    ASSERT(votes <= count + 1);
    return votes;
}

enum node_compact_verdict node_compact_verdict(const struct node_hash *own,
                                               const struct node_hash *peers, size_t count,
                                               size_t member_count, uint64_t *blamed,
                                               size_t *blamed_count)
{
    ASSERT(count < member_count);
    *blamed_count = 0;
    if (node_hash_mismatch(own, peers, count) == NULL) {
        bool all = votes_for(own, peers, count, own->answer.hash) == member_count;
        return all ? NODE_HASHES_EQUAL : NODE_HASHES_INCOMPLETE;
    }
    const struct node_hash *majority = NULL;
    for (size_t i = 0; i <= count; i++) {
        const struct node_hash *h = hash_at(own, peers, count, i);
        if (votes_for(own, peers, count, h->answer.hash) > member_count / 2) majority = h;
    }
    for (size_t i = 0; i <= count && majority != NULL; i++) {
        const struct node_hash *h = hash_at(own, peers, count, i);
        if (comparable(own, h) && h->answer.hash != majority->answer.hash)
            blamed[(*blamed_count)++] = h->member_id;
    }
    if (majority == NULL) blamed[(*blamed_count)++] = 0;
    return NODE_HASHES_DIFFER;
}

static bool is_ahead(const struct node_hash *peer, const struct mvcc_hash_answer *leader)
{
    return peer->answer.current_rev > leader->hash_rev ||
           peer->answer.compact_rev > leader->compact_rev;
}

size_t node_periodic_verdict(const struct node_hash *own, const struct mvcc_hash_answer *later,
                             const struct node_hash *peers, size_t count, size_t member_count,
                             uint64_t *blamed)
{
    const struct mvcc_hash_answer *first = &own->answer;
    size_t blamed_count = 0;
    ASSERT(later->hash_rev >= first->hash_rev);
    bool changed = later->hash_rev == first->hash_rev && later->compact_rev == first->compact_rev &&
                   later->hash != first->hash;
    for (size_t i = 0; i < count; i++) {
        if (is_ahead(&peers[i], later)) blamed[blamed_count++] = peers[i].member_id;
    }
    /* If most members are ahead of the leader, it is the leader that has lost changes. */
    if (changed || blamed_count > member_count / 2) {
        blamed[0] = own->member_id;
        return 1;
    }
    if (blamed_count == 0)
        (void)node_compact_verdict(own, peers, count, member_count, blamed, &blamed_count);
    return blamed_count;
}
