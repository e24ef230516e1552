/* Queries about the members of the configuration (raft/members.h). */
#include "raft/members.h"

#include "base/assert.h"

bool raft_is_voter(const struct raft *r, raft_id id)
{
    const struct raft_conf_state *conf = raft_conf(r);
    ASSERT(conf->voter_count <= RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < conf->voter_count; i++) {
        if (conf->voters[i] == id) return true;
    }
    return false;
}

size_t raft_follower_count(const struct raft *r)
{
    const struct raft_conf_state *conf = raft_conf(r);
    size_t count = (size_t)conf->voter_count + conf->learner_count;
    ASSERT(count <= RAFT_FOLLOWERS_MAX);
    return count > 0 ? count - 1 : 0;
}

size_t raft_followers(const struct raft *r, struct raft_progress_status out[RAFT_FOLLOWERS_MAX])
{
    const struct raft_conf_state *conf = raft_conf(r);
    struct raft_status st;
    size_t count = 0;
    raft_status(r, &st);
    for (uint32_t i = 0; i < conf->voter_count + conf->learner_count; i++) {
        raft_id id = i < conf->voter_count ? conf->voters[i]
                                           : conf->learners[i - conf->voter_count];
        if (id != st.id && raft_progress(r, id, &out[count]) == 0) count++;
    }
    ASSERT(count <= RAFT_FOLLOWERS_MAX);
    return count;
}
