/* Responses of the Auth service in every output format. Each function returns an exit code. */
#ifndef PRINT_PRINT_AUTH_H
#define PRINT_PRINT_AUTH_H

#include "print/print.h"

/* Prints a response that holds only a header. `sentence` is the simple form. */
int cli_print_auth_done(struct cli_printer *p, const ProtobufCMessage *response,
                        struct bytes sentence, struct errmsg *em);

int cli_print_auth_status(struct cli_printer *p, const Etcdserverpb__AuthStatusResponse *r,
                          struct errmsg *em);
int cli_print_users(struct cli_printer *p, const Etcdserverpb__AuthUserListResponse *r,
                    struct errmsg *em);
int cli_print_roles(struct cli_printer *p, const Etcdserverpb__AuthRoleListResponse *r,
                    struct errmsg *em);

/* In the format jsonl these two print the lines of `auth export`. */
int cli_print_user(struct cli_printer *p, const char *name,
                   const Etcdserverpb__AuthUserGetResponse *r, struct errmsg *em);
int cli_print_role(struct cli_printer *p, const char *name,
                   const Etcdserverpb__AuthRoleGetResponse *r, struct errmsg *em);

/* Returns "read", "write" or "readwrite"; NULL for another number. */
const char *cli_permission_name(int type);

#endif
