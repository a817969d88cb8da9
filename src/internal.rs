//! What the project's own tests and benchmarks reach of the inside, behind the feature `internal`. Any release may
//! change it.

pub use warren_engine::api::Forwarding;
pub use warren_model::{Invitation, Nick, Role, Room, Timestamp, features::ALL as FEATURES};

pub mod direct {
    pub use warren_engine::direct::wire::{Card, PROTOCOL, Request, Verdict, sign};
}

pub mod envelope {
    pub use warren_model::envelope::{Body, Envelope, open, read, seal};
}

pub mod frontend {
    #[cfg(feature = "web")]
    pub use crate::app::frontend::{
        http::take_request,
        web::{Frames, Next},
    };
    pub use crate::app::frontend::{
        json::error as json_error,
        stdio::{Line, Lines},
    };
}

pub mod history {
    pub use warren_history::{
        Hello,
        disk::{MAGIC as FILE_MAGIC, encode as encode_file},
    };
    pub use warren_model::Pass;
}

pub mod identity {
    pub use warren_model::identity::{from_seed, load};
}

pub mod limits {
    pub use warren_engine::{
        api::limits::HISTORY_SHOWN_MOST,
        direct::limits::TYPING_INTERVAL,
        limits::{FILE_BYTES, KEY_LOCK_OF_CLIENT},
        settings::limits::MQTT_USERS_BYTES,
        transfers::limits::{FILE_OFFER_BURST, PIECE_BYTES, TRANSFERS, TRANSFERS_PER_PEER},
    };
    pub use warren_gossip::internal::limits::{DEAD_LINK, GOSSIP_HEARTBEAT, MESH, SEEN_TIME};
    pub use warren_history::limits::HISTORY_EXCHANGES;
    pub use warren_model::limits::{
        ENVELOPE_BYTES, INVITATION_AGE, MEMBERS, ROOM_NAME_BYTES, ROOMS, TEXT_BYTES,
    };
    #[cfg(feature = "mqtt")]
    pub use warren_mqtt::limits::MQTT_IN_FLIGHT;
    pub use warren_net::internal::{
        connections::limits::{
            BOOK_PEERS, BOOK_REDIAL_MOST, BOOK_TRIES, CONNECTION_YOUNG, CONNECTIONS_HIGH, CONNECTIONS_LOW,
            HUNG_PEER, REDIAL_STEADY, ROOM_LINKS,
        },
        discovery::kademlia::limits::{
            DHT_DIALS, DHT_PROVIDERS_PER_KEY, DHT_REFRESH, DHT_REPLICATION, DHT_UPKEEP_DIALS,
        },
        limits::{ADDRESSES, PENDING_INBOUND, REDIAL_FIRST, REDIAL_MOST, STREAM_PATIENCE, UNREAD_BYTES},
        nat::autonat::limits::AUTONAT_BURST_PER_PEER,
        relay::limits::CONNECTIONS,
        transport::limits::{QUIC_KEEP_ALIVE, QUIC_STREAM_WINDOW, TCP_UNACKED},
    };
    pub use warren_peers::limits::{
        CANDIDATE_DIALS, CANDIDATES, DHT_LOOKUP_FIRST, DHT_LOOKUP_MOST, DHT_LOOKUP_SATISFIED,
        DHT_PROVIDE_FIRST, DHT_PROVIDE_MOST, ROOM_NEIGHBOURS, SILENT_CANDIDATE, SURPLUS_GRACE, SURPLUS_QUIET,
    };
    pub use warren_private::limits::PRIVATE_MEMBERS;
    pub use warren_rooms::limits::{
        CONTROL_EVENT_BYTES, EVENT_BYTES, PRESENCE_DELAY, PRESENCE_REPEAT, STALE_AFTER,
    };

    pub use crate::app::{
        frontend::limits::{
            CONTROL_CLIENTS, CONTROL_VISITORS, HISTORY_JOINED, JSON_DEPTH, LINE_BYTES, WEB_CLIENTS,
            WEB_EVENT_BYTES, WEB_MESSAGE_BYTES, WEB_PING, WEB_PONG,
        },
        limits::{CONFIG_FILE_BYTES, PUBLISH_AT_START},
    };
}

pub mod members {
    pub use warren_rooms::{Announcer, MemberChange, Members, Sign, answer_chance};
}

pub mod private {
    pub use warren_model::Secret;
    pub use warren_private::{Access, Change, Frame, Identity, Source, stored_rooms};
}
