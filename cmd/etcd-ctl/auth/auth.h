/* What the commands auth, user and role share. Functions that return int return an exit code. */
#ifndef ETCD_CTL_AUTH_H
#define ETCD_CTL_AUTH_H

#include "../ctl.h"
#include "print/print_auth.h"

/* One request of the Auth service. Each method uses the fields that its request has. */
struct auth_request {
    const char *method; /* "UserAdd", "AuthEnable", ... */
    const char *user;
    const char *role;
    const char *password;
    const char *hash_base64;
    bool no_password;
    int type; /* of a permission */
    struct bytes key;
    struct bytes range_end;
};

/* Sends the request on `ctl->client`. `*response` lives in the run's arena. `*rc` is the error
 * itself. Either may be NULL. */
int auth_call(struct ctl *ctl, const struct auth_request *q, void *response, int *rc,
              struct errmsg *em);

/* Connects, sends a request whose response is only a header, and prints it. The simple form is
 * `sentence`. */
int auth_change(struct ctl *ctl, struct cli_call *call, const struct auth_request *q,
                struct bytes sentence, struct errmsg *em);

/* Connects a subcommand of `auth` that takes no arguments. */
int auth_connect_alone(struct ctl *ctl, struct cli_call *call, struct errmsg *em);

/* Sets the user or the role of `q`, as the command's group says, to the only argument. */
int auth_need_name(const struct cli_call *call, struct auth_request *q, struct errmsg *em);

/* The commands `role add`, `role delete` and `user delete`; `role list` and `user list`. */
int auth_add_or_delete(void *arg, struct cli_call *call, struct errmsg *em);
int auth_list(void *arg, struct cli_call *call, struct errmsg *em);

/* Parses "read", "write" or "readwrite" in any case; returns -1 for anything else. */
int auth_permission_type(struct bytes name);

/* ---- the file of `auth export` and `auth apply` (file.c) ---- */

struct auth_permission {
    int type;
    struct bytes key;
    struct bytes range_end;
};

/* One line: a role or a user. Absent texts are NULL. */
struct auth_line {
    size_t number;
    const char *role;
    struct buf permissions; /* of struct auth_permission */
    const char *user;
    struct buf roles; /* of const char * */
    const char *password;
    const char *password_hash;
    bool no_password;
};

/* Parses and validates a whole file, and appends a struct auth_line for each line to `lines`. All
 * memory comes from the allocator of `lines`, which must be an arena's. */
int auth_file_parse(struct bytes text, struct buf *lines, struct errmsg *em);

/* ---- apply.c ---- */

struct auth_apply_values {
    bool dry_run;
};

int ctl_auth_export(void *arg, struct cli_call *call, struct errmsg *em);
int ctl_auth_apply(void *arg, struct cli_call *call, struct errmsg *em);

#endif
