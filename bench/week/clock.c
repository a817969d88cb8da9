// One virtual clock for several processes, which jumps to the next timer when all of them wait.
//
// The nodes preload this library, which answers their `clock_gettime` from a shared page. clock.py loads it, too, and
// calls `run_until`. warren makes its system calls itself, so its waits cannot be replaced like a function: a seccomp
// filter hands them to `run_until`, which ends each when its epoll has an event or its virtual time is over.
#define _GNU_SOURCE
#include <dirent.h>
#include <fcntl.h>
#include <linux/filter.h>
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
// Real milliseconds for which a node may work without a wait.
#define STUCK 120000
#define NODES 32

// Unit: nanoseconds. The wall clock is `now + wall`.
static struct {
    _Atomic int64_t now;
    int64_t wall;
} *shared;

static struct node {
    // 0: the slot is free.
    pid_t pid;
    // Tells of its waits; a copy of its epoll, or -1; /proc/PID/task.
    int listener, epoll, tasks;
    // It is in the wait `call`, which ends at `due`. That is a ppoll on its epoll if `is_exact`.
    bool is_waiting, is_exact;
    uint64_t call;
    int64_t due;
    // It may have more than one thread.
    bool has_threads;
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
    // The lower half of the timeout.
    unsigned timeout = offsetof(struct seccomp_data, args[3]) + (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? 4 : 0);
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_ppoll, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_epoll_pwait, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, timeout),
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

// `is_made`: the kernel makes the call. Otherwise it returns 0, as after a timeout.
static void answer(struct node *node, uint64_t call, bool is_made) {
    struct seccomp_notif_resp response = {.id = call, .flags = is_made ? SECCOMP_USER_NOTIF_FLAG_CONTINUE : 0};
    // It fails if a signal has ended the call.
    ioctl(node->listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

static void wake(struct node *node, bool has_event) {
    answer(node, node->call, has_event && !node->is_exact);
    node->is_waiting = false;
    wakeups++;
}

static bool peek(pid_t pid, uint64_t address, void *into, size_t size) {
    struct iovec ours = {into, size}, theirs = {(void *)(uintptr_t)address, size};
    return process_vm_readv(pid, &ours, 1, &theirs, 1, 0) == (ssize_t)size;
}

// Takes the next call of a node. Only a wait of its main thread is held.
static void receive(struct node *node) {
    struct seccomp_notif call = {0};
    if (ioctl(node->listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) return;
    const __u64 *args = call.data.args;
    bool is_exact = call.data.nr == SYS_ppoll;
    int64_t wait = (int)args[3] * (SECOND / 1000);
    if (is_exact) {
        struct timespec time;
        bool is_timed = args[1] == 1 && peek(node->pid, args[2], &time, sizeof time);
        wait = is_timed ? time.tv_sec * SECOND + time.tv_nsec : 0;
    }
    if (wait == 0 || (pid_t)call.pid != node->pid) {
        answer(node, call.id, true);
        return;
    }
    if (node->epoll < 0 && !is_exact) {
        int process = syscall(SYS_pidfd_open, node->pid, 0);
        node->epoll = syscall(SYS_pidfd_getfd, process, (int)args[0], 0);
        close(process);
    }
    node->is_waiting = node->has_threads = true;
    node->is_exact = is_exact;
    node->call = call.id;
    node->due = wait < 0 ? NEVER : shared->now + wait;
}

// Whether another thread of a waiting node computes, or waits for the disk.
static bool has_busy_thread(struct node *node) {
    struct stat about;
    node->has_threads = node->has_threads && !fstat(node->tasks, &about) && about.st_nlink > 3;
    DIR *tasks = node->has_threads ? fdopendir(openat(node->tasks, ".", O_RDONLY | O_DIRECTORY)) : NULL;
    if (!tasks) return false;
    bool is_busy = false;
    for (struct dirent *task; !is_busy && (task = readdir(tasks));) {
        int thread = atoi(task->d_name);
        if (!thread || thread == node->pid) continue;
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

// Lets the nodes run until the clock shows `end`, or until `outside` can be read: then it returns -1. Otherwise it
// returns the slot of a node that has ended, or -2 if one is stuck.
int run_until(int64_t end, int outside) {
    for (;;) {
        struct pollfd files[1 + 2 * NODES] = {{outside, POLLIN, 0}};
        struct node *owners[1 + 2 * NODES], *next = NULL;
        int count = 1;
        bool is_running = false, has_threads = false;
        for (struct node *node = nodes; node < nodes + NODES; node++) {
            if (!node->pid || node->is_frozen) continue;
            owners[count] = node;
            files[count++] = (struct pollfd){node->listener, POLLIN, 0};
            is_running |= !node->is_waiting;
            if (!node->is_waiting) continue;
            owners[count] = node;
            files[count++] = (struct pollfd){node->epoll, POLLIN, 0};
            // Before the poll: a thread that is done has left its event.
            has_threads |= has_busy_thread(node);
            if (!next || node->due < next->due) next = node;
        }
        struct timespec limit = {is_running ? STUCK / 1000 : 0, has_threads ? 200000 : 0};
        int ready = ppoll(files, count, &limit, NULL);
        // A signal is for the caller.
        if (ready < 0 || files[0].revents) return -1;
        for (int at = 1; at < count; at++) {
            struct node *node = owners[at];
            if (!files[at].revents) continue;
            if (files[at].fd != node->listener) {
                if (node->is_waiting) wake(node, true);
            } else if (files[at].revents & POLLIN) {
                receive(node);
            } else {
                return node - nodes;
            }
        }
        if (!ready && is_running) return -2;
        if (ready || has_threads) continue;
        int64_t due = next && next->due < end ? next->due : end;
        if (due > shared->now) shared->now = due;
        if (due == end) return -1;
        wake(next, false);
    }
}
