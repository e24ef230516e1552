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

enum node_vouch node_hash_vouch(const struct node_hash *own, const struct node_hash *peers,
                                size_t count, bool sole_voter)
{
    size_t equal = 1;
    size_t different = 0;
    ASSERT(peers != NULL || count == 0);
    for (size_t i = 0; i < count; i++) {
        if (!comparable(own, &peers[i])) continue;
        ++*(peers[i].answer.hash == own->answer.hash ? &equal : &different);
    }
    if (equal <= different) return NODE_VOUCH_NO;
    return equal > 1 || sole_voter ? NODE_VOUCH_YES : NODE_VOUCH_UNKNOWN;
}

uint64_t node_periodic_verdict(const struct node_hash *own, const struct mvcc_hash_answer *later,
                               const struct node_hash *peers, size_t count)
{
    const struct mvcc_hash_answer *first = &own->answer;
    ASSERT(later->hash_rev >= first->hash_rev);
    if (later->hash_rev == first->hash_rev && later->compact_rev == first->compact_rev &&
        later->hash != first->hash)
        return own->member_id;
    for (size_t i = 0; i < count; i++) {
        const struct mvcc_hash_answer *peer = &peers[i].answer;
        bool ahead = peer->current_rev > later->hash_rev || peer->compact_rev > later->compact_rev;
        if (ahead || node_hash_mismatch(own, &peers[i], 1) != NULL) return peers[i].member_id;
    }
    return 0;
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
