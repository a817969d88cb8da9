// Start reading at `router.rs`, which has the protocol. `behaviour.rs` and `handler.rs` connect it to libp2p.

#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod behaviour;
mod branch;
mod config;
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
    config::{Config, ConfigError},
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
        message_id, router::audience::set_audience,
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
