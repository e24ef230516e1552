/* Passwords and tokens; see client/login.h. */
#include "client/login.h"

#include <string.h>
#include <sys/stat.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "pb/login.h"
#include "pb/wire.h"

enum { NAME_FIELD = 1, PASSWORD_FIELD = 2, TOKEN_FIELD = 2 };

static void wipe(struct buf *b)
{
    if (b->len > 0) explicit_bzero(b->data, b->len);
    buf_deinit(b);
}

void client_user_init(struct client_user *u, const struct alloc *alloc, struct bytes name,
                      struct bytes password, const char *password_file)
{
    *u = (struct client_user){.name = name, .password = password};
    if (password_file != NULL && password_file[0] != '\0') u->password_file = password_file;
    buf_init(&u->file, alloc, CLIENT_SECRET_BYTES_MAX);
    buf_init(&u->token, alloc, CLIENT_SECRET_BYTES_MAX);
}

void client_user_deinit(struct client_user *u)
{
    wipe(&u->file);
    wipe(&u->token);
}

static struct bytes first_line(struct bytes text)
{
    struct bytes line = bytes_of(text.data, 0);
    while (line.len < text.len && text.data[line.len] != '\n')
        line.len++;
    if (line.len > 0 && text.data[line.len - 1] == '\r') line.len--;
    return line;
}

int client_user_read_password(struct client_user *u, struct errmsg *em)
{
    struct buf file;
    buf_init(&file, u->file.alloc, CLIENT_SECRET_BYTES_MAX);
    int rc = file_read_all(os_disk(), u->password_file, &file, em);
    const struct bytes line = first_line(buf_bytes(&file));
    if (rc == 0 && line.len == 0) {
        errmsg_set(em, "%s has no password in its first line", u->password_file);
        rc = E_CONFIG;
    } else if (rc == 0 && memchr(line.data, '\0', line.len) != NULL) {
        errmsg_set(em, "the password in %s contains NUL; save it as UTF-8", u->password_file);
        rc = E_CONFIG;
    }
    wipe(rc < 0 ? &file : &u->file);
    if (rc < 0) return rc;
    u->file = file;
    u->password = line;
    return 0;
}

int client_user_put_login(struct client_user *u, bool alone, struct buf *out)
{
    struct stat st;
    if (u->password_file != NULL && stat(u->password_file, &st) == 0 && S_ISREG(st.st_mode))
        (void)client_user_read_password(u, NULL);
    int rc = pb_put_bytes(out, NAME_FIELD, u->name);
    if (rc == 0) rc = pb_put_bytes(out, PASSWORD_FIELD, u->password);
    return rc == 0 && alone ? pb_put_uint(out, PB_LOGIN_ONE_ENDPOINT, 1) : rc;
}

int client_user_take_login(struct client_user *u, int rc, struct bytes response)
{
    const struct pb_field token = pb_first(response, TOKEN_FIELD);
    if (rc < 0 && rc != E_AUTH_NOT_ENABLED) return rc;
    buf_reset(&u->token);
    if (rc != 0 || token.wire != PB_WIRE_LEN) return 0;
    u->token_count++;
    return buf_put_bytes(&u->token, token.data);
}

/* A member takes a caller without a token for the user of its certificate, even of one without a
 * name, and then reports what that user lacks. */
bool client_login_cures(int rc, bool had_token)
{
    if (rc == E_INVALID_AUTH_TOKEN || rc == E_AUTH_OLD_REVISION) return true;
    return !had_token &&
           (rc == E_USER_EMPTY || rc == E_PERMISSION_DENIED || rc == E_USER_NOT_FOUND);
}
