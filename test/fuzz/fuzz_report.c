/* What only our members say to each other: the messages below /etcd-c/, and the header with a
 * lineage. An accepted message must survive being written and read again.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "health/report.h"
#include "peer/peer_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_report(struct bytes input)
{
    struct health_report first;
    struct health_report second;
    uint8_t wire[2][HEALTH_REPORT_BYTES_MAX];
    if (health_report_decode(input, &first) < 0) return;
    const struct bytes written = health_report_encode(&first, wire[0]);
    ASSERT(written.len <= HEALTH_REPORT_BYTES_MAX);
    int rc = health_report_decode(written, &second);
    ASSERT(rc == 0);
    ASSERT(bytes_eq(written, health_report_encode(&second, wire[1])));
#ifdef PLANT_OVERFLOW
    uint8_t room[24];
    memcpy(room, written.data, written.len);
    ASSERT(written.len == 0 || room[0] == written.data[0]);
#endif
}

static void try_lineage(struct bytes input)
{
    const struct peer_lineage h = peer__lineage_parse(input, input);
    ASSERT(h.origin == 0 || input.len == 2 * PEER_ID_TEXT_BYTES - 1);
    ASSERT(h.revision == 0 || input.len == 3 * PEER_ID_TEXT_BYTES - 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    try_lineage(bytes_of(data, size));
    try_report(bytes_of(data, size));
    return 0;
}
