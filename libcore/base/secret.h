/* Keeps passwords and tokens out of what others can read: the process list, /debug/vars, which
 * shows the same words, and the log output.
 *
 * A secret is overwritten with as many x as it has bytes, since the words of the process list
 * cannot move. Any thread may call these functions. */
#ifndef BASE_SECRET_H
#define BASE_SECRET_H

#include <stddef.h>

#include "base/arena.h"

/* Overwrites the password of each URL (SCHEME://USER:PASSWORD@HOST) in a text. */
void secret_hide_in_urls(char *text, size_t len);

/* Overwrites what follows the first colon of `word`, which is NAME:PASSWORD. */
void secret_hide_after_colon(char *word);

/* Returns a copy of the arguments of main() in `arena`, or NULL without memory, and overwrites the
 * secrets in `argv`. Both lists end with NULL.
 *
 * Secrets are known by the last words of a flag's name, so that a new flag is covered too: the
 * value of --*password, --*-auth-token and --*-jwt-token, the password of --*user NAME:PASSWORD,
 * and the passwords of URLs, with or without a scheme, in any argument. */
char **secret_hide_arguments(struct arena *arena, char **argv);

#endif
