/*
 * Delays every fsync and fdatasync of the process that this library is preloaded into. The delay in milliseconds is read
 * on every call from the file $SLOW_FSYNC_DIR/PID. If the file is missing, there is no delay.
 * If " main" follows the number, only the main thread is delayed.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void stall(void) {
  const char *directory = getenv("SLOW_FSYNC_DIR");
  char path[4096], digits[32] = {0};
  if (directory == NULL) return;
  snprintf(path, sizeof path, "%s/%d", directory, (int)getpid());
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  ssize_t count = read(file, digits, sizeof digits - 1);
  close(file);
  long ms = count > 0 ? atol(digits) : 0;
  if (ms <= 0) return;
  if (strstr(digits, " main") != NULL && syscall(SYS_gettid) != getpid()) return;
  struct timespec rest = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
  while (nanosleep(&rest, &rest) != 0) continue;
}

int fsync(int file) {
  int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
  stall();
  return real(file);
}

int fdatasync(int file) {
  int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  stall();
  return real(file);
}
