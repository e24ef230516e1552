/* Any bytes as committed entries. Applying may refuse them or ask for the end of the process, but
 * must not crash or leak. */
#ifndef TEST_FUZZ_ENTRIES_H
#define TEST_FUZZ_ENTRIES_H

#include "apply_fixture.h"
#include "os/heap.h"
#include "pb/describe.h"

/* The log line about a slow entry. */
static inline void describe_entry(struct bytes entry)
{
    struct buf text;
    buf_init(&text, &os_heap, 8192);
    (void)pb_describe(&etcdserverpb__internal_raft_request__descriptor, entry, 4096, &text);
    buf_deinit(&text);
}

/* Two bytes 0xfe separate entries. One that begins with a zero byte is a configuration change. */
static inline void check_entries(struct bytes in)
{
    static const uint8_t separator[] = {0xfe, 0xfe};
    struct world w;
    enum apply_state state = APPLY_DONE;
    world_open(&w);
    put(&w, "a", "1");
    for (size_t at = 0; at < in.len && state == APPLY_DONE;) {
        const uint8_t *end = memmem(in.data + at, in.len - at, separator, sizeof separator);
        size_t len = end != NULL ? (size_t)(end - in.data) - at : in.len - at;
        bool is_change = len > 0 && in.data[at] == 0;
        struct bytes entry = bytes_of(in.data + at + is_change, len - is_change);
        describe_entry(entry);
        state = feed_typed(&w, is_change ? PB_ENTRY_CONF_CHANGE : PB_ENTRY_NORMAL, entry);
        at += len + sizeof separator;
    }
    world_close(&w);
}

#endif
