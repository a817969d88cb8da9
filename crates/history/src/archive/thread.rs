//! The handle through which the archive sends jobs to the database's thread, and receives the answers. A disk
//! that hangs blocks that thread, so every wait here has a time limit.

use std::{
    io,
    thread::{JoinHandle, sleep},
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use smol::future;
use warren_base::{delay::Delay, on_thread};

use super::worker::{Answer, Job};
use crate::limits;

/// Interval between checks whether the database's thread has answered. Counting checks instead of time
/// ignores the time for which the process was paused.
const ANSWER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Interval at which a stopping node checks whether the database is closed. Closing takes a few syncs.
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_millis(1);

pub(super) struct Thread {
    jobs: Sender<Box<Job>>,
    answers: Receiver<Box<Answer>>,
    handle: io::Result<JoinHandle<()>>,
    /// The number of jobs that the thread has not answered.
    unanswered_jobs: usize,
    /// The timer for the next check whether the thread has answered.
    check_timer: Option<Delay>,
    /// The number of checks since the latest answer.
    missed_checks: u32,
    /// Whether the thread has timed out. It then gets no new job until it has answered all earlier ones.
    has_timed_out: bool,
}

impl Thread {
    /// Starts a thread that calls `work` for each job, in order.
    pub(super) fn start(mut work: impl FnMut(Job) -> Answer + Send + 'static) -> Self {
        let (jobs, job_receiver) = async_channel::unbounded::<Box<Job>>();
        let (sender, answers) = async_channel::unbounded();
        let run = move || {
            while let Ok(job) = job_receiver.recv_blocking() {
                // The node may have stopped.
                let _ = sender.try_send(work(*job).into());
            }
        };
        let handle = on_thread::start(Box::new(run), limits::DATABASE_STACK_BYTES);
        Thread {
            jobs,
            answers,
            handle,
            unanswered_jobs: 0,
            check_timer: None,
            missed_checks: 0,
            has_timed_out: false,
        }
    }

    /// Returns the error if the system has refused to start the thread.
    pub(super) fn spawn_error(&self) -> Option<&io::Error> {
        self.handle.as_ref().err()
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    pub(super) fn accepts_jobs(&self) -> bool {
        !self.has_timed_out && !self.jobs.is_closed()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.unanswered_jobs > 0
    }

    /// Sends a job. Returns `false` if the thread has timed out or is not running.
    pub(super) fn send(&mut self, job: Job) -> bool {
        if self.has_timed_out || self.jobs.try_send(job.into()).is_err() {
            return false;
        }
        self.unanswered_jobs += 1;
        true
    }

    /// Returns the next answer if it is ready, without waiting.
    pub(super) fn try_next(&mut self) -> Option<Answer> {
        let answer = self.answers.try_recv().ok()?;
        self.on_answer();
        Some(*answer)
    }

    fn on_answer(&mut self) {
        self.unanswered_jobs -= 1;
        self.missed_checks = 0;
        if self.unanswered_jobs == 0 {
            self.has_timed_out = false;
        }
    }

    /// Waits for the next answer. Returns `None` if the thread has timed out, which is when the number of
    /// checks without an answer exceeds `max_checks`.
    pub(super) async fn next(&mut self, max_checks: u32) -> Option<Answer> {
        loop {
            let answer = async {
                match self.answers.recv().await {
                    Ok(answer) => Some(*answer),
                    // The thread is not running. If it owes an answer, the checks time out.
                    Err(_) => future::pending().await,
                }
            };
            // Ends with `None` when a check finds no answer. No check runs while no answer is expected.
            let check = async {
                if self.unanswered_jobs == 0 || self.has_timed_out {
                    return future::pending().await;
                }
                self.check_timer.get_or_insert_with(|| Delay::new(ANSWER_CHECK_INTERVAL)).await;
                None
            };
            if let Some(answer) = future::or(answer, check).await {
                self.on_answer();
                return Some(answer);
            }
            // The timer of the first check may have been started for an earlier job. The test below therefore
            // uses `>`, which allows one check more than `max_checks`.
            self.check_timer = None;
            self.missed_checks += 1;
            if self.missed_checks > max_checks {
                self.has_timed_out = true;
                return None;
            }
        }
    }
}

/// Waits for the thread to close the database, so that another node can open it, unless the disk hangs.
/// Uncommitted writes are lost.
impl Drop for Thread {
    fn drop(&mut self) {
        self.jobs.close();
        let give_up = Instant::now() + ANSWER_CHECK_INTERVAL * limits::MAX_MISSED_CHECKS_AT_STOP;
        let is_running = || self.handle.as_ref().is_ok_and(|handle| !handle.is_finished());
        while !self.has_timed_out && is_running() && Instant::now() < give_up {
            sleep(CLOSE_CHECK_INTERVAL);
        }
    }
}
