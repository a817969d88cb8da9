//! Runs the async functions that read a room's log in several queries, such as the search for a message.
//!
//! The node's loop owns all state, so such a function holds no reference to it. It gets a [`Task`], through
//! which it queries the log and borrows the rooms. There are no threads, timers or wakers: a suspended task
//! belongs to whatever it waits for, and continues as a step of the log's queue. So tasks run in a fixed
//! order, and without a disk a task finishes within the event that has started it.

use std::{
    sync::Arc,
    task::{Context, Waker},
};

use futures::channel::oneshot;
use smol::future::{self, Boxed};
use warren_base::mutex::Mutex;
use warren_history::{Found, Query, Wanted};
use warren_model::{Room, features};

use super::{Rooms, shared::Shared};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
};

/// An async function's access to the rooms. The function may await only this type's methods, one at a time,
/// since nothing else would continue it.
pub(crate) struct Task {
    /// The room whose log the task reads.
    pub(super) room: Room,
    handover: Arc<Handover>,
}

/// A suspended task that waits for a `T`. Dropping it cancels the task.
pub(super) struct Suspended<T> {
    runner: Runner,
    value: oneshot::Sender<T>,
}

/// The future of a task, and the other end of its [`Handover`].
struct Runner {
    future: Boxed<()>,
    handover: Arc<Handover>,
}

/// The slot in which a task, as it suspends itself, leaves the function that takes it over.
type Handover = Mutex<Option<Box<dyn FnOnce(Runner, &mut Rooms) + Send>>>;

/// Starts a task. Only builds with a history on disk have tasks, and the compiler drops them from the others.
pub(super) fn spawn<F>(room: Room, run: impl FnOnce(Task) -> F, shared: &mut Shared)
where
    F: Future<Output = ()> + Send + 'static,
{
    if features::HISTORY.is_built {
        let handover = Arc::<Handover>::default();
        let future = Box::pin(run(Task { room, handover: handover.clone() }));
        Runner { future, handover }.schedule(shared);
    }
}

/// Starts a task that computes the answer for a client. The task ends early if the client stops waiting.
pub(super) fn answer<F>(room: Room, answer: RoomReply, run: impl FnOnce(Task) -> F, shared: &mut Shared)
where
    F: Future<Output = Result<RoomAnswer, RoomError>> + Send + 'static,
{
    let run_and_reply = |task| {
        let result = run(task);
        async move { future::or(answer.closed(), async { answer.send(result.await) }).await }
    };
    spawn(room, run_and_reply, shared);
}

impl Task {
    /// Queries the room's log. With a disk, the node handles other events meanwhile.
    pub(super) async fn query(&self, query: Query) -> Found {
        self.query_for(query, None).await
    }

    /// Like [`Self::query`], but the disk may leave out the entries that are not `wanted`.
    pub(super) async fn query_for(&self, query: Query, wanted: Option<Wanted>) -> Found {
        self.suspend(|task, room, rooms| {
            let shortcuts = rooms.shared.shortcuts(room, wanted);
            let on_found =
                Box::new(|_: &Room, found, rooms: &mut Rooms| task.resume(found, &mut rooms.shared));
            rooms.shared.log.query_with(room, query, shortcuts, on_found);
        })
        .await
    }

    /// Calls `borrow` with the task's room and the rooms. The node handles no other event meanwhile.
    pub(super) async fn with<T: Send + 'static>(
        &self,
        borrow: impl FnOnce(&Room, &mut Rooms) -> T + Send + 'static,
    ) -> T {
        self.suspend(|task, room, rooms| task.resume(borrow(room, rooms), &mut rooms.shared)).await
    }

    /// Suspends the task and gives it to `keep`. Returns the value with which it is resumed.
    pub(super) async fn suspend<T: Send + 'static>(
        &self,
        keep: impl FnOnce(Suspended<T>, &Room, &mut Rooms) + Send + 'static,
    ) -> T {
        let (value, resumed) = oneshot::channel();
        let room = self.room.clone();
        *self.handover.lock() = Some(Box::new(move |runner: Runner, rooms: &mut Rooms| {
            keep(Suspended { runner, value }, &room, rooms)
        }));
        match resumed.await {
            Ok(value) => value,
            // The sender is dropped only together with this future.
            Err(_) => future::pending().await,
        }
    }
}

impl<T> Suspended<T> {
    pub(super) fn resume(self, value: T, shared: &mut Shared) {
        // The receiver lives in the runner's future, so this cannot fail.
        let _ = self.value.send(value);
        self.runner.schedule(shared);
    }
}

impl Runner {
    /// Queues a step that runs the task until it finishes or suspends itself.
    fn schedule(mut self, shared: &mut Shared) {
        shared.log.push_step(Box::new(move |rooms| {
            let poll = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let take_over = self.handover.lock().take();
            debug_assert!(poll.is_ready() || take_over.is_some(), "a task awaits only its own methods");
            if let Some(take_over) = take_over {
                take_over(self, rooms);
            }
        }));
    }
}
