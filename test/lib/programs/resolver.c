/* A name service for tests, loaded with LD_PRELOAD; no query leaves the process.
 *
 * The file that TEST_HOSTS names is read at every query. Its lines are "NAME ADDRESS", and the
 * first name of an address is its reverse name. A query for a name whose address is "hang" waits
 * until that line changes. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <resolv.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { WORD_BYTES = 256, NAME = 0, ADDRESS = 1, POLL_US = 10 * 1000 };

/* Finds the first line that has `word` in `column`, and copies its other column. */
static bool find(int column, const char *word, char out[WORD_BYTES])
{
    char words[2][WORD_BYTES];
    bool found = false;
    const char *path = secure_getenv("TEST_HOSTS");
    FILE *hosts = path == NULL ? NULL : fopen(path, "re");
    if (hosts == NULL) return false;
    while (!found && fscanf(hosts, "%255s %255s", words[NAME], words[ADDRESS]) == 2)
        found = strcmp(words[column], word) == 0;
    if (found) memcpy(out, words[1 - column], WORD_BYTES);
    (void)fclose(hosts);
    return found;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    struct addrinfo numeric = req != NULL ? *req : (struct addrinfo){0};
    char address[WORD_BYTES];
    *(void **)&real = dlsym(RTLD_NEXT, "getaddrinfo");
    numeric.ai_flags |= AI_NUMERICHOST;
    while (name != NULL && find(NAME, name, address)) {
        if (strcmp(address, "hang") != 0) return real(address, service, &numeric, pai);
        (void)usleep(POLL_US);
    }
    return real(name, service, &numeric, pai);
}

/* The query for further reverse names. */
int res_nquery(res_state state, const char *name, int class, int type, unsigned char *answer,
               int cap)
{
    return -1;
}

int getnameinfo(const struct sockaddr *sa, socklen_t salen, char *host, socklen_t hostlen,
                char *serv, socklen_t servlen, int flags)
{
    const struct sockaddr_in *v4 = (const struct sockaddr_in *)(const void *)sa;
    char ip[INET_ADDRSTRLEN];
    char name[WORD_BYTES];
    if (servlen > 0) serv[0] = '\0';
    if (sa->sa_family != AF_INET || inet_ntop(AF_INET, &v4->sin_addr, ip, sizeof ip) == NULL ||
        !find(ADDRESS, ip, name))
        return EAI_NONAME;
    (void)snprintf(host, hostlen, "%s", name);
    return 0;
}
