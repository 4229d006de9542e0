/*
 * Pauses threads of the process that this library is preloaded into, as a scheduler may, at each step of reading a live database: around
 * SQLite's locks on the WAL index (starting a read transaction, a commit or a checkpoint), and before reads and writes at an offset.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* https://sqlite.org/walformat.html#wal_locks */
enum { WRITE_LOCK = 120, CHECKPOINT_LOCK = 121, LAST_READ_LOCK = 127, PAGE_BYTES = 4096, FRAME_BYTES = 4120 };

static void pause_sometimes(unsigned one_in, long ms_max) {
  static __thread unsigned seed = 1;
  if (rand_r(&seed) % one_in != 0) return;
  int saved = errno;
  struct timespec rest = {.tv_nsec = (1 + rand_r(&seed) % ms_max) * 1000000};
  nanosleep(&rest, NULL);
  errno = saved;
}

static int control(const char *name, int file, int command, void *argument) {
  int (*real)(int, int, ...) = (int (*)(int, int, ...))dlsym(RTLD_NEXT, name);
  const struct flock *lock = command == F_SETLK ? argument : NULL;
  if (lock == NULL || lock->l_start < WRITE_LOCK || lock->l_start > LAST_READ_LOCK) return real(file, command, argument);
  unsigned one_in = lock->l_start == CHECKPOINT_LOCK ? 2 : 100;
  pause_sometimes(one_in, 40);
  int result = real(file, command, argument);
  pause_sometimes(one_in, 40);
  return result;
}

#define CONTROL(name) \
  int name(int file, int command, ...) { \
    va_list rest; \
    va_start(rest, command); \
    void *argument = va_arg(rest, void *); \
    va_end(rest); \
    return control(#name, file, command, argument); \
  }

CONTROL(fcntl)
CONTROL(fcntl64)

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset) {
  ssize_t (*real)(int, void *, size_t, off64_t) = (ssize_t(*)(int, void *, size_t, off64_t))dlsym(RTLD_NEXT, "pread64");
  pause_sometimes(bytes > FRAME_BYTES ? 4 : 100, 20);
  return real(file, buffer, bytes, offset);
}

ssize_t pwrite64(int file, const void *buffer, size_t bytes, off64_t offset) {
  ssize_t (*real)(int, const void *, size_t, off64_t) = (ssize_t(*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64");
  /* A page-aligned write of a whole page comes from a checkpoint. */
  if (bytes == PAGE_BYTES && offset % PAGE_BYTES == 0) pause_sometimes(100, 20);
  return real(file, buffer, bytes, offset);
}
