//! gossipsub: a message goes at once to the few peers of a topic's mesh, and is offered to some others, which ask for it if
//! they lack it. Versions 1.0 to 1.2.
//!
//! [`Router`] decides, and knows neither sockets nor clocks. [`Behaviour`] connects it to libp2p's swarm, with a
//! connection handler that moves bytes.
//!
//! Among nodes of warren that know *notes*, a message is pushed along a tree of the mesh, and announced on the other links:
//! see `router/tree.rs`. Their connections also leave out what the other end knows: see `link.rs`.
//!
//! # Memory
//! A message is stored once, as the bytes that go to each peer. All queues share it, and so does the store that
//! answers peers that ask. A publisher is slowed down while a peer's queue is full, and so is a peer whose messages
//! another one cannot take: nothing is dropped because a queue is full. Only a peer that stands still for
//! [`limits::STALLED`] (longer on a slow link), or takes less than 4 KiB a second for long, loses its queue; when its stream has
//! room again, it is offered what it lacks.
//!
//! [`limits::STALLED`]: crate::limits::STALLED
//!
//! # State that repairs itself
//! Whichever connection dies, both ends have to agree on subscriptions and on the mesh. So both are sent on each new
//! connection, when one of several has closed, and every few minutes.
#![forbid(unsafe_code)]

mod behaviour;
mod branch;
#[cfg(any(test, feature = "fuzzing"))]
mod fuzzing;
mod handler;
mod limits;
mod link;
mod message;
mod peer;
mod queue;
mod router;
mod score;
mod seen;
mod spans;
mod store;
mod topics;
mod wire;

pub use self::{
    behaviour::Behaviour,
    message::{Message, MessageId, message_id},
    router::{Action, Event, PublishError, Received, Router},
    topics::TopicId,
    wire::RawMessage,
};

/// Not part of the API: what only warren needs. Any release may change it.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        Action, Behaviour, Event, Message, MessageId, PublishError, RawMessage, Received, Router, TopicId,
        message_id,
    };

    #[cfg(any(test, feature = "fuzzing"))]
    pub mod fuzzing {
        pub use crate::fuzzing::*;
    }

    pub mod limits {
        pub use crate::limits::*;
    }

    pub mod link {
        pub use crate::link::*;
    }

    pub mod spans {
        pub use crate::spans::*;
    }
}
