/* Loaded with LD_PRELOAD: every HTTP/2 client connection has only its last four stream IDs left. */
#include <dlfcn.h>
#include <nghttp2/nghttp2.h>
#include <stdint.h>

int nghttp2_session_client_new3(nghttp2_session **session_ptr,
                                const nghttp2_session_callbacks *callbacks, void *user_data,
                                const nghttp2_option *option, nghttp2_mem *mem)
{
    int (*real)(nghttp2_session **, const nghttp2_session_callbacks *, void *,
                const nghttp2_option *, nghttp2_mem *);
    int (*set_next)(nghttp2_session *, int32_t);
    *(void **)&real = dlsym(RTLD_NEXT, "nghttp2_session_client_new3");
    *(void **)&set_next = dlsym(RTLD_NEXT, "nghttp2_session_set_next_stream_id");
    int rc = real(session_ptr, callbacks, user_data, option, mem);
    return rc != 0 ? rc : set_next(*session_ptr, INT32_MAX - 6);
}
