//! Tracks at which ports a job may be waiting.
//!
//! A job's connection or datagram can wait in the kernel's queue until after the job has ended. So a queue is
//! suspect from the start of a job until it has been seen empty while no job runs. The state belongs to the
//! process, so that a new kind of port needs no connection to the jobs.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use warren_base::{mutex::Mutex, on_thread};

use super::{
    forgeries,
    processes::{self, JobInit},
};

/// Interval between two looks at jobs whose end no runner will report.
const ORPHAN_CHECK_INTERVAL: Duration = Duration::from_millis(50);

static JOBS: Mutex<Jobs> = Mutex::new(Jobs::new());

/// Keeps all ports suspect. If it is dropped without [`Self::end`], it does so until the job's processes are gone.
pub struct RunningJob {
    has_ended: bool,
}

/// The clients that wait at one port.
pub(super) struct Queue {
    socket: Arc<Socket>,
    /// Written only while [`JOBS`] is locked.
    is_suspect: AtomicBool,
}

struct Jobs {
    running: usize,
    /// The users of all jobs so far. A runner has at most two.
    users: Vec<u32>,
    /// Whether a job may have reached a port before the node got it, as while `warren forward` waits for its node.
    may_have_run: bool,
    queues: Vec<Weak<Queue>>,
}

/// Makes the ports of a node that is starting refuse the jobs of its previous run, and what those have sent.
pub fn expect_earlier_jobs() {
    let inits = processes::job_inits();
    JOBS.lock().begin(&Vec::from_iter(inits.iter().map(|init| init.user)));
    end_after(inits);
}

/// Returns the user IDs that the socket of a job can have.
pub(super) fn users() -> Vec<u32> {
    JOBS.lock().users.clone()
}

/// Counts a job as ended once all these processes have.
fn end_after(inits: Vec<JobInit>) {
    if inits.is_empty() {
        return JOBS.lock().end();
    }
    // Without the thread, the ports stay suspect.
    let _ = on_thread::detach(move || {
        while inits.iter().any(JobInit::is_running) {
            thread::sleep(ORPHAN_CHECK_INTERVAL);
        }
        JOBS.lock().end();
    });
}

impl RunningJob {
    /// Call this before the job can start. `users` are the user IDs that its sockets can have.
    pub fn begin(users: &[u32]) -> Self {
        JOBS.lock().begin(users);
        RunningJob { has_ended: false }
    }

    /// Records that the job has no process left.
    pub fn end(mut self) {
        self.has_ended = true;
    }
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        end_after(if self.has_ended { Vec::new() } else { processes::job_inits() });
    }
}

impl Queue {
    pub(super) fn watch(socket: Arc<Socket>) -> Arc<Self> {
        JOBS.lock().watch(socket)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::SeqCst)
    }

    /// Ends the suspicion if the queue is empty and no job runs.
    pub(super) fn clear_if_drained(&self) {
        JOBS.lock().clear_if_drained(self);
    }

    fn set_suspect(&self, is_suspect: bool) {
        if self.is_suspect.swap(is_suspect, Ordering::SeqCst) == is_suspect
            || !forgeries::can_reach(&self.socket)
        {
            return;
        }
        if is_suspect {
            forgeries::shut_out(&self.socket);
        } else {
            // This fails only if there is no filter.
            let _ = self.socket.detach_filter();
        }
    }

    fn is_empty(&self) -> bool {
        poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
    }
}

impl Jobs {
    const fn new() -> Self {
        Jobs { running: 0, users: Vec::new(), may_have_run: false, queues: Vec::new() }
    }

    fn watch(&mut self, socket: Arc<Socket>) -> Arc<Queue> {
        let queue = Arc::new(Queue { socket, is_suspect: AtomicBool::new(false) });
        queue.set_suspect(self.may_have_run);
        if self.may_have_run && forgeries::can_reach(&queue.socket) {
            forgeries::discard_waiting(&queue.socket);
        }
        self.clear_if_drained(&queue);
        self.queues.retain(|queue| queue.strong_count() > 0);
        self.queues.push(Arc::downgrade(&queue));
        queue
    }

    fn begin(&mut self, users: &[u32]) {
        self.running += 1;
        self.may_have_run = true;
        for user in users {
            if !self.users.contains(user) {
                self.users.push(*user);
            }
        }
        for queue in self.queues.iter().filter_map(Weak::upgrade) {
            queue.set_suspect(true);
        }
    }

    fn end(&mut self) {
        self.running = self.running.saturating_sub(1);
        for queue in self.queues.iter().filter_map(Weak::upgrade) {
            self.clear_if_drained(&queue);
        }
    }

    fn clear_if_drained(&self, queue: &Queue) {
        if self.running == 0 && queue.is_suspect() && queue.is_empty() {
            queue.set_suspect(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, io::Read};

    use socket2::{Domain, Type};

    use super::*;

    /// A port, and a model of its queue.
    struct Port {
        sender: Socket,
        socket: Arc<Socket>,
        /// `None` until the node gets the port.
        queue: Option<Arc<Queue>>,
        /// For each waiting datagram, whether a job ran when it was sent.
        waiting: VecDeque<bool>,
    }

    impl Port {
        fn new() -> Self {
            let (sender, socket) = Socket::pair(Domain::UNIX, Type::DGRAM, None).expect("sockets");
            Port { sender, socket: Arc::new(socket), queue: None, waiting: VecDeque::new() }
        }
    }

    #[test]
    fn a_queue_is_suspect_while_it_may_hold_a_job_and_no_longer_once_it_is_empty() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut jobs = Jobs::new();
            let mut running = 0;
            let mut ports = [Port::new(), Port::new(), Port::new()];
            for _ in 0..100 {
                let port = &mut ports[random.usize(..3)];
                match (random.u8(..7), &port.queue) {
                    (0, _) if running < 2 => {
                        running += 1;
                        jobs.begin(&[random.u32(..3)]);
                    }
                    (1 | 2, _) if running > 0 => {
                        running -= 1;
                        jobs.end();
                    }
                    (3, _) if port.waiting.len() < 5 => {
                        port.sender.send(b"x").expect("sends");
                        port.waiting.push_back(running > 0);
                    }
                    (4, None) => port.queue = Some(jobs.watch(port.socket.clone())),
                    (5 | 6, Some(queue)) if port.waiting.pop_front().is_some() => {
                        port.socket.as_ref().read_exact(&mut [0]).expect("a datagram");
                        jobs.clear_if_drained(queue);
                    }
                    _ => {}
                }
                for port in &ports {
                    let Some(queue) = &port.queue else { continue };
                    if running > 0 || port.waiting.contains(&true) {
                        assert!(queue.is_suspect(), "seed {seed}");
                    } else if port.waiting.is_empty() {
                        assert!(!queue.is_suspect(), "seed {seed}");
                    }
                }
            }
            assert!(jobs.users.len() <= 3);
        }
    }
}
