/* The field that our client adds to an AuthenticateRequest. Upstream ignores it. */
#ifndef PB_LOGIN_H
#define PB_LOGIN_H

/* A bool: the client has no other endpoint, so a token that only this member accepts will do. */
enum { PB_LOGIN_ONE_ENDPOINT = 2000 };

#endif
