/* The simulator's counts (coverage.h). */
#include "coverage.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "node/node_pause.h"

enum {
    FIRST_PAUSE = COUNTER_COUNT,
    FIRST_FIELD = FIRST_PAUSE + NODE_PAUSE_END - NODE_PAUSE_FIRST,
    MESSAGES_MAX = 64,
    OPEN_MESSAGES_MAX = 1024,
    NAME_BYTES = 128
};

/* The messages, each with the position of its first field among the counts. */
static struct message {
    const ProtobufCMessageDescriptor *desc;
    size_t first;
} messages[MESSAGES_MAX];
static size_t message_count;

static const struct message *find(const ProtobufCMessageDescriptor *desc)
{
    for (size_t i = 0; i < message_count; i++) {
        if (messages[i].desc == desc) return &messages[i];
    }
    return NULL;
}

/* Requests of the v2 API are only in logs of etcd 3.5 and older, and no member proposes one. */
static bool is_exempt(const ProtobufCFieldDescriptor *f)
{
    return f->descriptor == &etcdserverpb__request__descriptor;
}

size_t coverage_init(void)
{
    size_t end = FIRST_FIELD;
    messages[message_count++].desc = &etcdserverpb__internal_raft_request__descriptor;
    for (struct message *m = messages; m < messages + message_count; m++) {
        m->first = end;
        for (size_t i = 0; i < m->desc->n_fields; i++) {
            const ProtobufCFieldDescriptor *f = &m->desc->fields[i];
            if (is_exempt(f)) continue;
            end++;
            if (f->type != PROTOBUF_C_TYPE_MESSAGE || find(f->descriptor) != NULL) continue;
            ASSERT(message_count < MESSAGES_MAX);
            messages[message_count++].desc = f->descriptor;
        }
    }
    return end;
}

const char *coverage_name(size_t i)
{
    static const char *const names[] = {
#define COUNTER(id, name) name,
#include "counters.def"
#undef COUNTER
    };
    static char name[NAME_BYTES];
    if (i < FIRST_PAUSE) return names[i];
    if (i < FIRST_FIELD) {
        (void)snprintf(name, sizeof name, "pause:%s",
                       node_pause_name((unsigned)(i - FIRST_PAUSE) + NODE_PAUSE_FIRST));
        return name;
    }
    const struct message *m = &messages[message_count - 1];
    while (m->first > i)
        m--;
    const ProtobufCFieldDescriptor *f = m->desc->fields;
    for (size_t at = m->first; at < i || is_exempt(f); f++)
        at += !is_exempt(f);
    (void)snprintf(name, sizeof name, "field:%s.%s", m->desc->short_name, f->name);
    return name;
}

void coverage_pauses(uint64_t *counts, uint32_t pauses)
{
    for (; pauses != 0; pauses &= pauses - 1)
        counts[FIRST_PAUSE + __builtin_ctz(pauses) - NODE_PAUSE_FIRST]++;
}

/* Returns how many values the field has; a default value is none, unless a oneof holds it. */
static size_t value_count(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f)
{
    const void *value = (const uint8_t *)m + f->offset;
    const void *quantifier = (const uint8_t *)m + f->quantifier_offset;
    if (f->label == PROTOBUF_C_LABEL_REPEATED) return *(const size_t *)quantifier;
    if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0)
        return *(const uint32_t *)quantifier == f->id;
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) return *(void *const *)value != NULL;
    if (f->type == PROTOBUF_C_TYPE_STRING) return **(char *const *)value != '\0';
    if (f->type == PROTOBUF_C_TYPE_BYTES) return ((const ProtobufCBinaryData *)value)->len > 0;
    if (f->type == PROTOBUF_C_TYPE_INT64 || f->type == PROTOBUF_C_TYPE_UINT64)
        return *(const uint64_t *)value != 0;
    ASSERT(f->type == PROTOBUF_C_TYPE_BOOL || f->type == PROTOBUF_C_TYPE_ENUM);
    return *(const int *)value != 0;
}

void coverage_fields(uint64_t *counts, const Etcdserverpb__InternalRaftRequest *request)
{
    const ProtobufCMessage *open[OPEN_MESSAGES_MAX];
    open[0] = &request->base;
    for (size_t open_count = 1; open_count > 0;) {
        const ProtobufCMessage *m = open[--open_count];
        size_t at = find(m->descriptor)->first;
        for (size_t i = 0; i < m->descriptor->n_fields; i++) {
            const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];
            if (is_exempt(f)) continue;
            const size_t n = value_count(m, f);
            counts[at++] += n > 0;
            if (f->type != PROTOBUF_C_TYPE_MESSAGE || n == 0) continue;
            const void *inner = (const uint8_t *)m + f->offset;
            if (f->label == PROTOBUF_C_LABEL_REPEATED) inner = *(const void *const *)inner;
            ASSERT(open_count + n <= OPEN_MESSAGES_MAX);
            memcpy((void *)(open + open_count), inner, n * sizeof *open);
            open_count += n;
        }
    }
}
