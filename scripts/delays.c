// Preloaded by `./scripts/soak delays`: makes some fsyncs slow and some wake-ups late.
//
// SLUICE_DELAYS_SEED is any text. Each delay is a line in the file SLUICE_DELAYS_LOG.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <sched.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
    // A request waits 2 s for some fsyncs and wake-ups in a row, and the lab's leases last 1 s.
    LONGEST_MS = 200,
    FSYNC_PERCENT = 20,
    WAKE_UP_PERCENT = 2,
    // A thread is on time for this many times as long as it was late, or a busy one would hardly run.
    REST_FACTOR = 10,
};

// The C library's function of this name.
#define REAL(name) \
    ({ \
        static __typeof__(name) *_Atomic real; \
        real ?: (real = dlsym(RTLD_NEXT, #name)); \
    })

// Wake-ups come in varying numbers, so fsyncs have their own draws.
static _Thread_local uint64_t fsync_draws, wake_up_draws;
static _Thread_local int64_t rests_until_ms;

// FNV-1a.
static uint64_t hash(uint64_t sum, const char *text) {
    for (; text && *text; text++) {
        sum = (sum ^ (unsigned char)*text) * 0x100000001b3;
    }
    return sum;
}

// SplitMix64. A thread's draws follow from the seed, the test, its name, and how many of that name have drawn before.
static uint64_t draw(uint64_t *state) {
    static atomic_uint namesakes[256];
    if (!*state) {
        char thread[16] = "";
        prctl(PR_GET_NAME, thread);
        *state = hash(hash(hash(1, getenv("SLUICE_DELAYS_SEED")), getenv("NEXTEST_TEST_NAME")), thread);
        *state += namesakes[*state % 256]++;
    }
    uint64_t mixed = *state += 0x9e3779b97f4a7c15;
    mixed = (mixed ^ mixed >> 30) * 0xbf58476d1ce4e5b9;
    mixed = (mixed ^ mixed >> 27) * 0x94d049bb133111eb;
    return mixed ^ mixed >> 31;
}

static int64_t now_ms(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Opens the log each time, since the program may close or count its descriptors.
static void record(const char *kind, int ms) {
    const char *path = getenv("SLUICE_DELAYS_LOG");
    int file = path ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (file >= 0) {
        char thread[16] = "";
        prctl(PR_GET_NAME, thread);
        dprintf(file, "%s %d ms at %.3f in %s[%d] %s %s\n", kind, ms, now_ms(CLOCK_REALTIME) / 1000.0,
                program_invocation_short_name, getpid(), thread, getenv("NEXTEST_TEST_NAME") ?: "");
        close(file);
    }
}

// Sleeps in `percent` of the calls. Returns for how many milliseconds.
static int delay(const char *kind, uint64_t *draws, unsigned percent) {
    if (draw(draws) % 100 >= percent) {
        return 0;
    }
    int ms = 1 + draw(draws) % LONGEST_MS, saved = errno;
    record(kind, ms);
    REAL(nanosleep)(&(struct timespec){ms / 1000, ms % 1000 * 1000000L}, NULL);
    errno = saved;
    return ms;
}

// Passes on the result of a call that has waited. Real-time threads stay on time: by default they renew leases of 20 ms.
static long late(long result) {
    int64_t now = now_ms(CLOCK_MONOTONIC);
    if (now >= rests_until_ms && (sched_getscheduler(0) & ~SCHED_RESET_ON_FORK) != SCHED_FIFO) {
        rests_until_ms = now + (1 + REST_FACTOR) * delay("wake-up", &wake_up_draws, WAKE_UP_PERCENT);
    }
    return result;
}

int fsync(int file) {
    delay("fsync", &fsync_draws, FSYNC_PERCENT);
    return REAL(fsync)(file);
}

int fdatasync(int file) {
    delay("fsync", &fsync_draws, FSYNC_PERCENT);
    return REAL(fdatasync)(file);
}

int epoll_wait(int set, struct epoll_event *events, int count, int timeout) {
    int ready = REAL(epoll_wait)(set, events, count, timeout);
    return timeout ? late(ready) : ready;
}

int poll(struct pollfd *files, nfds_t count, int timeout) {
    int ready = REAL(poll)(files, count, timeout);
    return timeout ? late(ready) : ready;
}

int ppoll(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *signals) {
    return late(REAL(ppoll)(files, count, timeout, signals));
}

int nanosleep(const struct timespec *time, struct timespec *left) {
    return late(REAL(nanosleep)(time, left));
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    return late(REAL(clock_nanosleep)(clock, flags, time, left));
}

// Rust's locks, channels and parked threads wait in a futex, by way of this function.
long syscall(long number, ...) {
    long word[6];
    va_list words;
    va_start(words, number);
    for (int index = 0; index < 6; index++) {
        word[index] = va_arg(words, long);
    }
    va_end(words);
    long result = REAL(syscall)(number, word[0], word[1], word[2], word[3], word[4], word[5]);
    int operation = word[1] & FUTEX_CMD_MASK;
    return number == SYS_futex && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET) ? late(result) : result;
}
