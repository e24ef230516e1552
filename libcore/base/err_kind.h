/* Errors that have texts of their own but need the same handling. */
#ifndef BASE_ERR_KIND_H
#define BASE_ERR_KIND_H

/* Returns E_NOSPACE for an exceeded disk quota (EDQUOT), E_FILES for a full file table of the
 * system (ENFILE), and otherwise `rc`. Compare with these two codes only through this function, and
 * pass on `rc` itself, so that the message names the real cause. Any thread. */
int err_kind(int rc);

#endif
