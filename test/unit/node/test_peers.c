/* From the membership to the transport's peers. */
#include "node/node_peers.h"
#include "node_member.h"

/* What the transport was told: "+ID" and "-ID", in order. */
static char told[32];

static void tell(char sign, uint64_t id)
{
    size_t len = strlen(told);
    (void)snprintf(told + len, sizeof told - len, "%c%u", sign, (unsigned)id);
}

static void set_peer(void *arg, const struct member *m)
{
    tell('+', m->id);
}

static void remove_peer(void *arg, uint64_t id)
{
    tell('-', id);
}

static struct membership *members_of(struct test_heap *heap, uint64_t member, uint64_t removed)
{
    const struct member m[] = {{.id = member}, {.id = member + 4}};
    const uint64_t gone[] = {removed, removed + 4};
    const struct membership_content content = {
        .members = m, .member_count = 2, .removed = gone, .removed_count = removed != 0 ? 2 : 0};
    struct membership *out = NULL;
    assert_int_equal(membership_new(&heap->alloc, &content, &out), 0);
    return out;
}

static void a_joiner_keeps_the_urls_that_the_cluster_listed(void **state)
{
    struct test_heap heap;
    test_heap_init(&heap);
    struct membership *joined = members_of(&heap, 1, 0);
    struct membership *stored = members_of(&heap, 2, 3);
    const struct node_peers peers = {set_peer, remove_peer, NULL, joined};
    node_peers_start(&peers, stored);
    assert_string_equal(told, "+1+5+2+6-3-7");
    told[0] = '\0';
    node_peers_change(&peers, joined, APPLY_PEER_ADD, 1);
    assert_string_equal(told, "");
    node_peers_change(&peers, joined, APPLY_PEER_UPDATE, 1);
    node_peers_change(&peers, stored, APPLY_PEER_ADD, 2);
    node_peers_change(&peers, stored, APPLY_PEER_REMOVE, 1);
    assert_string_equal(told, "+1+2-1");
    membership_unref(joined);
    membership_unref(stored);
    test_heap_check_empty(&heap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_joiner_keeps_the_urls_that_the_cluster_listed)};
    return cmocka_run_group_tests_name("node peers", tests, NULL, NULL);
}
