/* Parses the path and the form of a request to /v2/keys (test/spec/v2-api.md 1). Any thread. */
#ifndef V2_REQUEST_H
#define V2_REQUEST_H

#include "base/arena.h"
#include "v2/layout.h"

/* The error codes of the v2 API that can occur. */
enum v2_code {
    V2_OK = 0,
    V2_KEY_NOT_FOUND = 100,
    V2_COMPARE_FAILED = 101,
    V2_NOT_FILE = 102,
    V2_NOT_DIR = 104,
    V2_NODE_EXISTS = 105,
    V2_ROOT_READ_ONLY = 107,
    V2_DIR_NOT_EMPTY = 108,
    V2_UNAUTHORIZED = 110,
    V2_PREV_VALUE_REQUIRED = 201,
    V2_TTL_NAN = 202,
    V2_INDEX_NAN = 203,
    V2_INVALID_FIELD = 209,
    V2_INVALID_FORM = 210,
    V2_REFRESH_VALUE = 211,
    V2_REFRESH_TTL_REQUIRED = 212,
    V2_INTERNAL = 300,
    V2_INDEX_CLEARED = 401
};

struct v2_error {
    enum v2_code code;
    struct bytes cause;
};

enum v2_method { V2_METHOD_GET, V2_METHOD_HEAD, V2_METHOD_PUT, V2_METHOD_POST, V2_METHOD_DELETE };

/* The parts of the HTTP request, still encoded. */
struct v2_input {
    enum v2_method method;
    struct bytes path; /* after /v2/keys */
    struct bytes query;
    struct bytes content_type;
    struct bytes body;
};

struct v2_request {
    enum v2_method method;
    struct bytes path; /* clean; within the limits of layout.h, also with the name of a POST */
    struct bytes value;
    struct bytes prev_value; /* empty: not given */
    uint64_t prev_index;     /* 0: not given */
    uint64_t wait_index;
    uint64_t ttl_s;
    bool has_ttl;
    bool has_prev_exist;
    bool prev_exist;
    bool dir;
    bool recursive;
    bool quorum;
    bool wait;
    bool stream;
    bool refresh;
    bool no_value_on_success;
};

/* Fills `out`, or returns the first error in upstream's order. Both borrow only from `arena`;
 * a lack of memory is V2_INTERNAL. */
struct v2_error v2_request_parse(const struct v2_input *in, struct arena *arena,
                                 struct v2_request *out);

/* Returns whether a Content-Type header names the media type `type`. */
bool v2_media_type_is(struct bytes header, const char *type);

#endif
