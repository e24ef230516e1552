/* The messages of a rejoin: the input is read as a question, and as an answer. What is accepted
 * must survive being written.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "health/lobby.h"
#include "os/heap.h"

enum { BYTES_MAX = 16 * 1024 * 1024 };

static void read_question(struct bytes input)
{
    struct health_rejoin_question q;
    struct health_rejoin_question again;
    struct arena arena;
    struct buf wire;
    arena_init(&arena, &os_heap, BYTES_MAX);
    buf_init(&wire, &os_heap, BYTES_MAX);
    if (health_rejoin_question_decode(input, &arena, &q) == 0 &&
        health_rejoin_question_put(&q, &wire) == 0) {
#ifdef PLANT_OVERFLOW
        char name[8];
        memcpy(name, q.who.name.data, q.who.name.len); /* The bug: a name is taken to be short. */
        ASSERT(q.who.name.len == 0 || name[0] == (char)q.who.name.data[0]);
#endif
        ASSERT(health_rejoin_question_decode(buf_bytes(&wire), &arena, &again) == 0);
        ASSERT(again.ticket.id == q.ticket.id && again.lineage == q.lineage);
        ASSERT(again.who.peer_url_count == q.who.peer_url_count);
    }
    buf_deinit(&wire);
    arena_deinit(&arena);
}

static void read_answer(struct bytes input)
{
    const struct health_lobby_opts opts = {.peer_count = 1, .member_id = 1, .cluster_id = 1};
    struct health_rejoin_answer a;
    struct health_rejoin_answer again;
    struct health_lobby lobby;
    uint8_t wire[HEALTH_REJOIN_ANSWER_BYTES_MAX];
    if (health_rejoin_answer_decode(input, &a) < 0) return;
    ASSERT(health_rejoin_answer_decode(health_rejoin_answer_encode(&a, wire), &again) == 0);
    ASSERT(again.verdict == a.verdict && again.listed.id == a.listed.id);
    health_lobby_init(&lobby, &opts, &(struct health_rejoin_question){.lost = false});
    health_lobby_hear(&lobby, 0, &a);
    const struct health_lobby_step step = health_lobby_decide(&lobby, 1);
    ASSERT(step.action != HEALTH_LOBBY_JOIN || step.member.id != 0);
    ASSERT(health_lobby_reason(step.reason)->text != NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_question(bytes_of(data, size));
    read_answer(bytes_of(data, size));
    return 0;
}
