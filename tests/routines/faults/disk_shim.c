// A library for LD_PRELOAD that delays or fails the writes and syncs of a process. shim.py is its other half.
//
// SHIM_DATA     the folder whose files are affected
// SHIM_DELAY    a file. While it exists, each sync takes as many more milliseconds as it says
// SHIM_JOURNAL  a file that gets a line for each call: CALL INODE OFFSET LENGTH FAILED OLD_BYTES PATH.
//               The line of a write is followed by the previous content of the pages that it changes
// SHIM_FAIL     "CALL N PATTERN": the N-th "sync" or "write" of the paths that match fails with EIO.
//               Paths are relative to SHIM_DATA, and those of folders end with a slash. Truncating counts as a write
// SHIM_LINK     becomes a hard link to the file whose sync has failed
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096
// The offset of a write that uses the position of its descriptor.
#define AT_POSITION (-1)

struct file {
    int descriptor;
    char link[32];
    char path[PATH_MAX];
    struct stat status;
};

static const char *data, *delay_file, *link_name;
static int journal = -1;
static char failing_call[8], failing_pattern[128];
static long calls_until_failure;
// Held during a whole call while there is a journal, so that the journal has the order of the effects.
static pthread_mutex_t order = PTHREAD_MUTEX_INITIALIZER;

__attribute__((constructor)) static void configure(void) {
    const char *journal_file = getenv("SHIM_JOURNAL"), *failure = getenv("SHIM_FAIL");
    data = getenv("SHIM_DATA");
    delay_file = getenv("SHIM_DELAY");
    link_name = getenv("SHIM_LINK");
    if (journal_file && (journal = open(journal_file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)) < 0) abort();
    if (failure && sscanf(failure, "%7s %ld %127s", failing_call, &calls_until_failure, failing_pattern) != 3) abort();
}

// Returns false unless the descriptor belongs to SHIM_DATA.
static bool identify(int descriptor, struct file *file) {
    char target[PATH_MAX - 2] = {0};
    if (!data || fstat(descriptor, &file->status) != 0) return false;
    bool is_folder = S_ISDIR(file->status.st_mode);
    if (!is_folder && !S_ISREG(file->status.st_mode)) return false;
    file->descriptor = descriptor;
    snprintf(file->link, sizeof file->link, "/proc/self/fd/%d", descriptor);
    size_t prefix = strlen(data);
    if (readlink(file->link, target, sizeof target - 1) < 0 || strncmp(target, data, prefix) != 0) return false;
    if (target[prefix] != '/' && target[prefix] != '\0') return false;
    snprintf(file->path, sizeof file->path, "%s%s", target[prefix] ? target + prefix + 1 : ".", is_folder ? "/" : "");
    return true;
}

static bool is_due(const char *call, const struct file *file) {
    return strcmp(call, failing_call) == 0 && fnmatch(failing_pattern, file->path, 0) == 0 && --calls_until_failure == 0;
}

static void record(const char *call, const struct file *file, off_t offset, size_t length, bool failed) {
    off_t first = offset / PAGE * PAGE;
    size_t size = length && !failed ? (offset + length - first + PAGE - 1) / PAGE * PAGE : 0;
    char line[PATH_MAX + 128], *old = calloc(size + 1, 1);
    if (size) {
        // The process may have opened the file only for writing.
        int reader = open(file->link, O_RDONLY | O_CLOEXEC);
        if (!old || reader < 0 || pread(reader, old, size, first) < 0) abort();
        close(reader);
    }
    size_t used = snprintf(line, sizeof line, "%s %lu %ld %zu %d %zu %s\n", call, file->status.st_ino, offset, length,
                           failed, size, file->path);
    struct iovec parts[] = {{line, used}, {old, size}};
    if (syscall(SYS_writev, journal, parts, 2) < 0) abort();
    free(old);
}

enum verdict { IGNORED, PASSES, FAILS };

// Records a call, and decides whether it fails. `finish` must follow.
static enum verdict begin(const char *call, int descriptor, off_t offset, size_t length) {
    struct file file;
    if (journal < 0 || !identify(descriptor, &file)) return IGNORED;
    pthread_mutex_lock(&order);
    if (offset == AT_POSITION) {
        offset = fcntl(descriptor, F_GETFL) & O_APPEND ? file.status.st_size : lseek(descriptor, 0, SEEK_CUR);
    }
    bool is_sync = strcmp(call, "sync") == 0, fails = is_due(is_sync ? "sync" : "write", &file);
    // This fails for a folder or a deleted file, which have no pages to restore.
    if (fails && is_sync && link_name) (void)!linkat(AT_FDCWD, file.link, AT_FDCWD, link_name, AT_SYMLINK_FOLLOW);
    record(call, &file, offset, length, fails);
    return fails ? FAILS : PASSES;
}

static long finish(enum verdict verdict, long number, int descriptor, long first, long second, long third) {
    long result = verdict == FAILS ? -1 : syscall(number, descriptor, first, second, third);
    int error = verdict == FAILS ? EIO : errno;
    if (verdict != IGNORED) pthread_mutex_unlock(&order);
    errno = error;
    return result;
}

static void delay(int descriptor) {
    struct file file;
    long ms = 0;
    FILE *control = delay_file && identify(descriptor, &file) ? fopen(delay_file, "re") : NULL;
    if (!control) return;
    if (fscanf(control, "%ld", &ms) != 1) ms = 0;
    fclose(control);
    struct timespec left = {ms / 1000, ms % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0) {}
}

static int sync_with(long number, int descriptor) {
    delay(descriptor);
    return finish(begin("sync", descriptor, 0, 0), number, descriptor, 0, 0, 0);
}

int fsync(int descriptor) { return sync_with(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return sync_with(SYS_fdatasync, descriptor); }

ssize_t write(int descriptor, const void *bytes, size_t length) {
    return finish(begin("write", descriptor, AT_POSITION, length), SYS_write, descriptor, (long)bytes, length, 0);
}

ssize_t writev(int descriptor, const struct iovec *parts, int count) {
    size_t length = 0;
    for (int i = 0; i < count; i++) length += parts[i].iov_len;
    return finish(begin("write", descriptor, AT_POSITION, length), SYS_writev, descriptor, (long)parts, count, 0);
}

ssize_t pwrite64(int descriptor, const void *bytes, size_t length, off64_t offset) {
    return finish(begin("write", descriptor, offset, length), SYS_pwrite64, descriptor, (long)bytes, length, offset);
}

ssize_t pwrite(int descriptor, const void *bytes, size_t length, off_t offset) {
    return pwrite64(descriptor, bytes, length, offset);
}

int ftruncate64(int descriptor, off64_t length) {
    return finish(begin("truncate", descriptor, length, 0), SYS_ftruncate, descriptor, length, 0, 0);
}

int ftruncate(int descriptor, off_t length) { return ftruncate64(descriptor, length); }
