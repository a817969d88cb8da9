// One virtual clock for several processes, which jumps to the next timer when all of them wait.
//
// The nodes preload this library, which answers their `clock_gettime` from a shared page. clock.py loads it, too, and
// calls `run_until`. warren makes its system calls itself, so its waits cannot be replaced like a function: a seccomp
// filter hands them to `run_until`. That ends a wait when its epoll has an event, its futex has another value, or its
// virtual time is over. The filter also refuses timerfd, so that async-io passes its timeouts to epoll.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SECOND INT64_C(1000000000)
#define NEVER INT64_MAX
// A reading of the clock takes so many nanoseconds, so that time passes for a node that is never idle.
#define READING 1000
// Real seconds for which a node may work without a wait.
#define STUCK 120
#define NODES 32
// Threads of one node that can wait at once.
#define WAITS 64
// Real nanoseconds between two looks at a thread that works. Nothing tells of its end.
#define LOOK 200000

// Unit: nanoseconds. The wall clock is `now + wall`.
static struct {
    _Atomic int64_t now;
    int64_t wall;
} *shared;

// A call that is held.
struct wait {
    pid_t thread;
    uint64_t call;
    int64_t due;
    // The address of a futex, and the value that keeps the thread waiting. The address is 0 for epoll.
    uint64_t futex;
    uint32_t value;
};

static struct node {
    // 0: the slot is free.
    pid_t pid;
    // Tells of its waits; a copy of its epoll, or -1; /proc/PID/task.
    int listener, epoll, tasks;
    struct wait waits[WAITS];
    int waiting;
    // None of its threads has run since all were seen to wait.
    bool is_idle;
    // Its waits do not end.
    bool is_frozen;
} nodes[NODES];

// The waits that were ended.
int64_t wakeups;

__attribute__((constructor)) static void map_clock(void) {
    const char *path = getenv("WEEK_CLOCK");
    int file = path ? open(path, O_RDWR) : -1;
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) {
        perror("cannot map $WEEK_CLOCK");
        _exit(1);
    }
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock != CLOCK_MONOTONIC && clock != CLOCK_REALTIME) return syscall(SYS_clock_gettime, clock, time);
    int64_t now = (shared->now += READING) + (clock == CLOCK_REALTIME ? shared->wall : 0);
    *time = (struct timespec){now / SECOND, now % SECOND};
    return 0;
}

int64_t virtual_now(void) { return shared->now; }

// Hands over the waits of the calling process and the program that it becomes. Returns the listener, or -1.
int hand_over_waits(void) {
    // The lower halves of the arguments.
    unsigned args = offsetof(struct seccomp_data, args) + (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? 4 : 0);
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_timerfd_create, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        // The operation by which Rust's std waits.
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_futex, 0, 2),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, args + 1 * sizeof(__u64)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, FUTEX_WAIT_BITSET_PRIVATE, 3, 4),
        // Any timeout but 0.
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_epoll_pwait, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, args + 3 * sizeof(__u64)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    unsigned flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
}

// Takes the listener. Returns the slot of the node, or -1.
int add_node(pid_t pid, int listener) {
    char path[32];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    for (int slot = 0; slot < NODES; slot++) {
        if (nodes[slot].pid) continue;
        int tasks = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        nodes[slot] = (struct node){.pid = pid, .listener = listener, .epoll = -1, .tasks = tasks};
        return slot;
    }
    return -1;
}

void freeze_node(int slot) { nodes[slot].is_frozen = true; }

void remove_node(int slot) {
    struct node *node = &nodes[slot];
    close(node->listener), close(node->epoll), close(node->tasks);
    node->pid = 0;
}

// Ends a wait, whose place the last one takes. The kernel makes the call only to fetch the events of an epoll.
static void wake(struct node *node, struct wait *wait, bool is_timeout) {
    struct seccomp_notif_resp response = {.id = wait->call};
    if (wait->futex && is_timeout) response.error = -ETIMEDOUT;
    if (!wait->futex && !is_timeout) response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    // It fails if a signal has ended the call.
    ioctl(node->listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    *wait = node->waits[--node->waiting];
    node->is_idle = false;
    wakeups++;
}

static bool peek(pid_t pid, uint64_t address, void *into, size_t size) {
    struct iovec ours = {into, size}, theirs = {(void *)(uintptr_t)address, size};
    return process_vm_readv(pid, &ours, 1, &theirs, 1, 0) == (ssize_t)size;
}

static struct wait *wait_of(struct node *node, pid_t thread) {
    for (int at = 0; at < node->waiting; at++)
        if (node->waits[at].thread == thread) return &node->waits[at];
    return NULL;
}

static struct wait *wait_in_epoll(struct node *node) {
    for (int at = 0; at < node->waiting; at++)
        if (!node->waits[at].futex) return &node->waits[at];
    return NULL;
}

// Holds the next call of a node. Returns false if too many of its threads wait.
static bool receive(struct node *node) {
    struct seccomp_notif call = {0};
    if (ioctl(node->listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) return true;
    const __u64 *args = call.data.args;
    // A thread has a wait already if a signal has ended that.
    struct wait *wait = wait_of(node, call.pid);
    if (!wait && node->waiting == WAITS) return false;
    if (!wait) wait = &node->waits[node->waiting++];
    *wait = (struct wait){.thread = call.pid, .call = call.id, .due = NEVER};
    node->is_idle = false;
    if (call.data.nr == SYS_futex) {
        struct timespec due;
        wait->futex = args[0], wait->value = args[2];
        if (args[3] && peek(node->pid, args[3], &due, sizeof due) && due.tv_sec < NEVER / SECOND)
            wait->due = due.tv_sec * SECOND + due.tv_nsec;
        return true;
    }
    if ((int)args[3] > 0) wait->due = shared->now + (int)args[3] * (SECOND / 1000);
    if (node->epoll < 0) {
        int process = syscall(SYS_pidfd_open, node->pid, 0);
        node->epoll = syscall(SYS_pidfd_getfd, process, (int)args[0], 0);
        close(process);
    }
    return true;
}

// Whether a thread of a node computes, or waits for the disk.
static bool has_busy_thread(struct node *node) {
    struct stat about;
    // The folder has two links, and one for each thread.
    if (!fstat(node->tasks, &about) && (int)about.st_nlink == 2 + node->waiting) return false;
    if (!wait_of(node, node->pid) || !wait_in_epoll(node)) return true;
    DIR *tasks = fdopendir(openat(node->tasks, ".", O_RDONLY | O_DIRECTORY));
    if (!tasks) return false;
    bool is_busy = false;
    for (struct dirent *task; !is_busy && (task = readdir(tasks));) {
        int thread = atoi(task->d_name);
        if (!thread || wait_of(node, thread)) continue;
        char text[128] = {0};
        snprintf(text, sizeof text, "%d/stat", thread);
        int file = openat(node->tasks, text, O_RDONLY);
        const char *name_end = read(file, text, sizeof text - 1) > 0 ? strrchr(text, ')') : NULL;
        is_busy = !name_end || name_end[2] != 'S';
        close(file);
    }
    closedir(tasks);
    return is_busy;
}

// Ends the waits of a node whose time is over or whose futex has changed. Returns when the first other one is due.
static int64_t end_waits(struct node *node) {
    bool has_run = !node->is_idle;
    // First: a thread that is done has changed its futexes and left its events.
    if (has_run) node->is_idle = !has_busy_thread(node);
    int64_t next = NEVER;
    for (int at = node->waiting - 1; at >= 0; at--) {
        struct wait *wait = &node->waits[at];
        uint32_t value = wait->value;
        if (has_run && wait->futex) peek(node->pid, wait->futex, &value, sizeof value);
        if (value != wait->value || wait->due <= shared->now) {
            wake(node, wait, value == wait->value);
        } else if (wait->due < next) {
            next = wait->due;
        }
    }
    return next;
}

// Lets the nodes run until the clock shows `end`, or until `outside` can be read: then it returns -1. Otherwise it
// returns the slot of a node that has ended, or -2 if one is stuck.
int run_until(int64_t end, int outside) {
    for (time_t idle_at = time(NULL); time(NULL) < idle_at + STUCK;) {
        struct pollfd files[1 + 2 * NODES] = {{outside, POLLIN, 0}};
        struct node *owners[1 + 2 * NODES];
        int count = 1;
        int64_t due = end;
        bool is_running = false;
        for (struct node *node = nodes; node < nodes + NODES; node++) {
            if (!node->pid || node->is_frozen) continue;
            int64_t next = end_waits(node);
            if (next < due) due = next;
            is_running |= !node->is_idle;
            owners[count] = owners[count + 1] = node;
            files[count++] = (struct pollfd){wait_in_epoll(node) ? node->epoll : -1, POLLIN, 0};
            files[count++] = (struct pollfd){node->listener, POLLIN, 0};
        }
        int ready = ppoll(files, count, &(struct timespec){0, is_running ? LOOK : 0}, NULL);
        // A signal is for the caller.
        if (ready < 0 || files[0].revents) return -1;
        for (int at = 1; at < count; at++) {
            struct node *node = owners[at];
            if (!files[at].revents) continue;
            if (files[at].fd != node->listener) {
                wake(node, wait_in_epoll(node), false);
            } else if (!(files[at].revents & POLLIN)) {
                return node - nodes;
            } else if (!receive(node)) {
                return -2;
            }
        }
        if (ready || is_running) continue;
        idle_at = time(NULL);
        if (due > shared->now) shared->now = due;
        if (due == end) return -1;
    }
    return -2;
}
