/* Moves LMDB's table of readers from its file into memory (doc/formats/lmdb.md).
 *
 * Every read transaction writes to that table. In a mapped file the write can fault and wait for
 * the file system, so a frozen or hung disk would stop each thread that reads a cached row. LMDB
 * has no option for the table's place, and does not tell its address. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "backend/backend_int.h"

/* Returns the length of this process's mapping of the file with the real path `path`, or 0. */
static size_t find_mapping(const char *path, void **start)
{
    char line[PATH_MAX + 128];
    void *end = NULL;
    bool found = false;
    FILE *maps = fopen("/proc/self/maps", "re");
    if (maps == NULL) return 0;
    while (!found && fgets(line, sizeof line, maps) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        const char *name = strchr(line, '/');
        found = name != NULL && strcmp(name, path) == 0 && sscanf(line, "%p-%p", start, &end) == 2;
    }
    (void)fclose(maps);
    return found ? (size_t)((char *)end - (char *)*start) : 0;
}

/* Returns NULL, or why the table stays in its file. */
static const char *detach(const char *store)
{
    char path[BACKEND_PATH_BYTES_MAX];
    char real[PATH_MAX];
    void *table = NULL;
    if (backend__path_join(path, store, "-lock", NULL) < 0 || realpath(path, real) == NULL)
        return "the path of the lock file cannot be resolved";
    size_t bytes = find_mapping(real, &table);
    if (bytes == 0) return "/proc/self/maps cannot be read, or does not name the lock file";
    void *copy = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (copy == MAP_FAILED) return "there is no memory for the table";
    memcpy(copy, table, bytes);
    /* Without its magic number, LMDB refuses the file to other processes, whose reads nothing would
     * protect. The next one to open the store alone initializes the file again. */
    memset(table, 0, sizeof(uint32_t));
    if (mremap(copy, bytes, bytes, MREMAP_MAYMOVE | MREMAP_FIXED, table) != MAP_FAILED) return NULL;
    memcpy(table, copy, sizeof(uint32_t));
    (void)munmap(copy, bytes);
    return "the system has refused mremap()";
}

void backend__lock_detach(const char *store, const struct log *log)
{
    const char *reason = detach(store);
    if (reason == NULL) return;
    LOG(log, LOG_WARN,
        "LMDB's table of readers stays on disk, so a hung disk can stop cached reads",
        LOGF_STR("path", store), LOGF_STR("reason", reason));
}
