/* Next steps, one for each error that has the same one everywhere; see advice.h. */
#include "offline/advice.h"

#include <stdio.h>
#include <string.h>

#include "base/err.h"

static const char *next_step(int rc, const char *text)
{
    if (rc == E_READ_ONLY) return "mount it writable, or work on a copy elsewhere";
    if (rc == E_NOSPACE)
        return "free some space and run the command again; the existing files are unchanged";
    if (rc == E_CORRUPT && strstr(text, " is damaged") != NULL)
        return "restore from a backup or from another member (etcd-utl check lists all damage)";
    return NULL;
}

void offline_advise(int rc, struct errmsg *em)
{
    if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    const char *next = next_step(rc, em->text);
    size_t len = strlen(em->text);
    if (next == NULL || strchr(em->text, ';') != NULL) return;
    (void)snprintf(em->text + len, sizeof em->text - len, "; %s", next);
}
