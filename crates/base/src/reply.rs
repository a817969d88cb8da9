//! The way back from a subsystem to whoever has made a request.

use std::{fmt, sync::Arc};

use async_channel::Sender;
use futures::future::BoxFuture;

/// Sends a subsystem's results into a client's channel, and converts them into the client's types on the way. So the
/// subsystem need not know those types.
pub struct Reply<A, E>(Arc<dyn Channel<Result<A, E>>>);

trait Channel<T>: Send + Sync {
    fn deliver(&self, result: T);

    fn overwrite(&self, result: T);

    fn is_gone(&self) -> bool;

    fn until_gone(&self) -> BoxFuture<'_, ()>;
}

impl<A, E> Reply<A, E> {
    /// Sends a result. It is dropped if the client is gone, or its channel is full.
    pub fn send(&self, result: Result<A, E>) {
        self.0.deliver(result);
    }

    /// Sends a result, in place of the oldest unread one if the channel is full.
    pub fn force_send(&self, result: Result<A, E>) {
        self.0.overwrite(result);
    }

    /// Whether the client has stopped waiting.
    pub fn is_closed(&self) -> bool {
        self.0.is_gone()
    }

    /// Completes when the client stops waiting.
    pub fn closed(&self) -> BoxFuture<'_, ()> {
        self.0.until_gone()
    }
}

impl<A: Into<B>, E: Into<F>, B: Send + 'static, F: Send + 'static> From<Sender<Result<B, F>>>
    for Reply<A, E>
{
    fn from(sender: Sender<Result<B, F>>) -> Self {
        Reply(Arc::new(sender))
    }
}

impl<A: Into<B>, E: Into<F>, B: Send, F: Send> Channel<Result<A, E>> for Sender<Result<B, F>> {
    fn deliver(&self, result: Result<A, E>) {
        // The client may have stopped waiting.
        let _ = self.try_send(result.map(A::into).map_err(E::into));
    }

    fn overwrite(&self, result: Result<A, E>) {
        // The client may have stopped waiting.
        let _ = self.force_send(result.map(A::into).map_err(E::into));
    }

    fn is_gone(&self) -> bool {
        self.is_closed()
    }

    fn until_gone(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.closed())
    }
}

impl<A, E> Clone for Reply<A, E> {
    fn clone(&self) -> Self {
        Reply(self.0.clone())
    }
}

impl<A, E> fmt::Debug for Reply<A, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_arrive_in_the_types_of_the_client() {
        let (sender, receiver) = async_channel::bounded::<Result<u64, String>>(1);
        let reply: Reply<u8, &str> = sender.into();
        reply.send(Ok(1));
        reply.send(Ok(2));
        assert_eq!(receiver.try_recv(), Ok(Ok(1)));
        reply.send(Ok(3));
        reply.force_send(Err("lost"));
        assert_eq!(receiver.try_recv(), Ok(Err("lost".into())));
        assert!(!reply.is_closed());
        drop(receiver);
        assert!(reply.is_closed());
    }
}
