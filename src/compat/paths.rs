//! The module tree that earlier releases published, rebuilt from re-exports. `lib.rs` exports it, hidden from the docs.
//!
//! Each module has exactly the items that it had when it was released, wherever they are defined today. Update a line
//! when its item moves, and add nothing. Items from `compat::v0_2` are marked `#[cfg(not(test))]`, because the unit tests
//! are built without that module.
//!
//! The names are those of the release: `face`, for example, holds the frontends, and `mail` the direct
//! messages.

pub mod api {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::api::{Answer, Command, Event, Item, Message, Refusal, Request};
    #[cfg(feature = "metrics")]
    pub use crate::engine::api::{
        By, RoomSnapshot, Snapshot, SnapshotAnswer,
        snapshot::{Histogram, RoomCounts},
    };
    pub use crate::{
        base::model::MessageId,
        engine::api::{
            Call, Diagnosis, Direct, Earlier, EventBus, EventReader, FileCommand, Forwarding, Handle, Inbox,
            MailCommand, MailEvent, MailState, OpenChannel, PeerInfo, Picture, Requests, RoomInfo,
            SnapshotRequest, Stats, Transfer, TransferState, TunnelCommand, WhoAmI, next_snapshot_request,
        },
    };
    pub use warren_net::internal::{
        named_hosts::{Health, HostError, HostKind, HostState, NamedHost},
        nat::{
            report::{NatInfo, NatSummary, Reachability, RouterReport, StunCounts, Support, quic_addr},
            uplink_report::{UplinkInfo, UplinkState},
        },
    };
}

pub mod cli {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::cli::{
        Ask, Client, Completions, Ctl, CtlCommand, CtlFiles, CtlInbox, CtlListen, CtlMsg, CtlSend,
        CtlSendFile, Forward, Id, Invite, Nat, NodeCommand, NodeOptions, Page, Publish, Serve, Ssh,
        Subcommand, Subscribe, Warren, parse, parse_line,
    };
    pub use crate::{
        app::cli::{Exit, Mode, Needs, NoCompletions},
        engine::settings::error::NotBuilt,
    };
}

pub mod config {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::config::Config;
    pub use crate::{
        app::config::{
            relay::RELAY_PORT,
            subcommands::{IdConfig, NatConfig},
        },
        engine::settings::{
            AddressError, ConfigError, ConfigSource, ControlSocket, FileRule, Grantee, GranteeError,
            IdentitySource, Kept, MailConfig, MqttConfig, MqttUser, OptionChanges, Port, Service,
            TunnelConfig, control_dirs, dialable,
        },
    };
    pub use warren_net::internal::{
        discovery::dht_query::DhtNetwork,
        relay::settings::RelayLimits,
        server_name::{NameError as ServerNameError, ServerName},
    };
}

pub mod connections {
    pub use crate::engine::peering::Connections;
    pub use warren_net::internal::scope::peer_of;

    pub mod access {
        pub use warren_net::internal::connections::access::AccessLists;
    }

    pub mod address_book {
        pub use warren_net::internal::connections::address_book::{Book, Count, Source};

        pub mod file {
            pub use warren_net::internal::connections::address_book::file::{
                Contents, SaveSchedule, SavedPeer, from_text, load, save, to_text,
            };
        }

        pub mod store {
            pub use warren_net::internal::connections::address_book::store::Store;
        }
    }

    pub mod admission {
        pub use warren_net::internal::connections::admission::{Admission, Denied};
    }

    pub mod bootstrap {
        pub use warren_net::internal::connections::bootstrap::BootstrapPeers;
    }

    pub mod browsers {
        pub use warren_net::internal::{connections::browsers::BrowserAddresses, scope::is_for_browsers};
    }

    pub mod candidates {
        pub use crate::engine::peering::candidates::{Candidates, ConnectionView};
    }

    pub mod checks {
        pub use warren_net::internal::connections::checks::{Checked, Checks, NetworkWatch};
    }

    pub mod dial_error {
        pub use warren_net::internal::connections::dial_error::{
            describe, detail, host_error, is_missing_family, is_permanent, outcome,
        };
    }

    #[cfg(not(test))]
    pub mod identify {
        pub use crate::compat::v0_2::identify::Behaviour;
    }

    pub mod manager {
        pub use crate::engine::peering::{Change, Connections, Established, Event, Network};
    }

    #[cfg(not(test))]
    pub mod ping {
        pub use crate::compat::v0_2::ping::Behaviour;
    }

    pub mod pruning {
        #[cfg(not(test))]
        pub use crate::compat::v0_2::subsystems::spare;
        pub use warren_net::internal::connections::pruning::{
            Link, PeerValue, PruneVerdict, displaced, verdict,
        };
    }

    pub mod same_key {
        pub use warren_net::internal::connections::same_key::{Event, SameKey};
    }

    pub mod table {
        pub use warren_net::internal::connections::table::ConnectionTable;
    }
}

pub mod discovery {
    #[cfg(all(feature = "mainline", any(test, feature = "fuzzing")))]
    pub use warren_net::internal::discovery::mainline_answers;

    pub mod hearsay {
        pub use warren_net::internal::discovery::hearsay::Hearsay;
    }

    #[cfg(feature = "kad")]
    pub mod kad {
        #[cfg(not(test))]
        pub use crate::compat::v0_2::kad::{Behaviour, Event};
    }

    #[cfg(feature = "mdns")]
    pub mod mdns {
        pub use warren_net::internal::discovery::mdns::{Behaviour, Event};
    }

    pub mod own_addresses {
        pub use warren_net::internal::own_addresses::{OwnAddresses, rank};
    }

    pub mod rendezvous {
        pub use crate::engine::rendezvous::Rendezvous;
        pub use warren_net::internal::discovery::dht_query::{DhtQuery, RoomKey};
    }

    pub mod scope {
        pub use warren_net::internal::scope::{
            Networks, Prefix, PrefixError, ip_of, is_circuit, is_local, is_public, is_quic,
            is_transport_address, next_hop, relay_of,
        };
    }
}

pub mod face {

    pub mod control {
        pub use crate::app::frontend::control::{Control, ControlError, serve_client};
    }

    pub mod ctl {
        pub use crate::app::frontend::ctl::{
            CtlError, OwnNode, RefusedCommand, Spawn, advice, unless_closed,
        };
        #[cfg(not(test))]
        pub use crate::compat::v0_2::ctl::{
            forward, invite, page, publish, request, run, serve, ssh_command, subscribe,
        };
    }

    pub mod fleet {
        pub use crate::app::frontend::fleet::serve;
    }

    #[cfg(any(feature = "metrics", feature = "web"))]
    pub mod http {
        pub use crate::app::frontend::http::{HttpServer, Outcome, Request, Response, Upgrade, take_request};
    }

    #[cfg(not(all(feature = "metrics", feature = "mqtt", feature = "web")))]
    pub mod inert {
        pub use crate::app::frontend::inert::{
            MetricsServer, MqttServer, NoServer, WebServer, serve_operator,
        };
    }

    pub mod json {
        pub use crate::app::frontend::json::{
            BadLine, Reading, Upgrade, error, fleet_answer, hex, identity, lagged, nat_report, read,
            scrape_target, upgraded,
        };
        #[cfg(not(test))]
        pub use crate::compat::v0_2::json::{ParsedCommand, answer, command, event, parse};
    }

    pub mod json_lines {
        pub use crate::app::frontend::json_lines::{Carrier, LineSource, Sink, run};
    }

    pub mod local_time {
        pub use crate::app::frontend::local_time::{Offset, set_offset};
    }

    pub mod metrics {
        pub use crate::app::frontend::metrics::{MetricsServer, serve_operator};
    }

    pub mod mqtt {
        pub use crate::app::frontend::mqtt::MqttServer;
    }

    pub mod repl {
        #[cfg(not(test))]
        pub use crate::compat::v0_2::terminal::run;
    }

    pub mod stdio {
        pub use crate::app::frontend::stdio::{Line, Lines, Output};
    }

    pub mod web {
        pub use crate::app::frontend::web::WebServer;
        #[cfg(feature = "web")]
        #[doc(hidden)]
        pub use crate::app::frontend::web::{Frames, Next};
    }
}

pub mod features {
    pub use crate::base::features::{
        ALL, AUTONAT, COMPLETIONS, CONTROL, DNS, EDITOR, FLEET, FOREIGN_KEYS, FORWARD, Feature, HAS_BROWSERS,
        HAS_LEASES, HAS_TUNNELS, HISTORY, KAD, MAIL, MDNS, METRICS, MODERATION, MQTT, PORTMAP, PRIVATE, QR,
        QUIC, RELAY_SERVER, REQUESTS, STUN, TRANSFERS, WEB, WEBSOCKET, WEBTRANSPORT,
    };
}

pub mod files {
    pub use warren_base::files::{make_private_dir, open, read_any, remove_leftovers, write_atomically};
}

pub mod identity {
    pub use crate::base::identity::{IdentityError, from_seed, generate, kind, load, load_or_create, save};
}

pub mod limits {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::limits::*;
    pub use crate::{
        app::{
            frontend::{ctl::limits::*, limits::*},
            limits::*,
        },
        base::{limits::*, model::limits::*},
        embed::limits::*,
        engine::{
            api::limits::*,
            direct::limits::*,
            limits::*,
            node::limits::*,
            peering::limits::*,
            rooms::{history::limits::*, limits::*, private::limits::*},
            settings::limits::*,
            transfers::limits::*,
            tunnels::limits::*,
        },
    };

    pub use crate::compat::crate_limits::*;
}

pub mod logs {
    pub use crate::base::logs::{Format, LogConfig, set};
}

pub mod mail {

    pub mod wire {
        pub use crate::engine::direct::wire::{Card, PROTOCOL, Request, Verdict, sign};
    }
}

pub mod mesh {
    pub use warren_gossip::{
        Action, Behaviour, Event, Message, MessageId, PublishError, RawMessage, Received, Router, TopicId,
        message_id,
    };
}

pub mod metrics {
    pub use crate::base::metrics::{DialOutcome, Metrics, PunchMethod, PunchOutcome, Recall, Validation};
    #[cfg(feature = "metrics")]
    pub use crate::base::metrics::{Histogram, RoomCounts};
}

pub mod nat {
    pub use warren_net::internal::nat::{Action, Event, Traversal, View};

    pub mod autonat {
        pub use warren_net::internal::nat::autonat::{AutoNat, DIAL_BACK, DIAL_REQUEST, Event};

        pub mod client {
            pub use warren_net::internal::nat::autonat::client::{Client, Test, TestOutcome};
        }

        pub mod exchange {
            pub use warren_net::internal::nat::autonat::exchange::{
                PendingRequest, confirm_nonce, read_nonce, reject, request_dial,
            };
        }

        pub mod server {
            pub use warren_net::internal::nat::autonat::server::{DialPolicy, DialTarget, Server};
        }
    }

    pub mod hole_punch {
        pub use warren_net::internal::nat::hole_punch::{Agreement, Event, HolePunch};

        pub mod dcutr {
            pub use warren_net::internal::nat::hole_punch::dcutr::{
                Error, PROTOCOL, initiate, respond, retry,
            };
        }

        pub mod udp {
            #[cfg(feature = "stun")]
            pub use warren_net::internal::nat::hole_punch::udp::{
                Agreement, Error, Nat, PROTOCOL, Part, Plan, PlanKind, PunchToken, PunchedPath, execute,
                initiate, respond,
            };
            pub use warren_net::internal::nat::hole_punch::udp::{IS_BUILT, Punched, UdpPunch};

            #[cfg(feature = "stun")]
            pub mod plan {
                pub use warren_net::internal::nat::hole_punch::udp::plan::{Nat, Part, Plan, PlanKind, plan};
            }
        }
    }

    pub mod portmap {
        #[cfg(feature = "portmap")]
        pub use warren_net::internal::nat::portmap::{
            Config, Method, PortMapper, Protocol, RequestedMapping,
        };
        pub use warren_net::internal::nat::portmap::{Event, PortMapping, probe};
    }

    pub mod stun {
        #[cfg(any(test, feature = "fuzzing"))]
        #[cfg(feature = "stun")]
        pub use warren_net::internal::nat::stun::framed;
        #[cfg(feature = "stun")]
        pub use warren_net::internal::nat::stun::{ChangeRequest, Family, ServerName};
        pub use warren_net::internal::nat::stun::{Event, StunService};

        #[cfg(feature = "stun")]
        pub mod block {
            pub use warren_net::internal::nat::stun::block::Block;
        }

        #[cfg(feature = "stun")]
        pub mod client {
            pub use warren_net::internal::nat::stun::client::{
                Client, ClientCounters, Depth, Event, ServerFailure, Target, Transmit,
            };
        }

        #[cfg(feature = "stun")]
        pub mod driver {
            pub use warren_net::internal::nat::stun::driver::{
                Config, Counters, Error, Event, Handle, NamedServers, Serve, new,
            };
        }

        #[cfg(feature = "stun")]
        pub mod schedule {
            pub use warren_net::internal::nat::stun::schedule::Schedule;
        }

        #[cfg(feature = "stun")]
        pub mod server {
            pub use warren_net::internal::nat::stun::server::{
                OutboundResponse, Server, ServerCounters, ServerSocket,
            };
        }

        #[cfg(feature = "stun")]
        pub mod service {
            pub use warren_net::internal::nat::stun::service::{Event, StunService};
        }

        #[cfg(feature = "stun")]
        pub mod survey {
            pub use warren_net::internal::nat::stun::survey::socket;
        }

        #[cfg(feature = "stun")]
        pub mod verdict {
            pub use warren_net::internal::nat::stun::verdict::{
                Allocation, Evidence, FilterTest, Filtering, Mapping, Observation, UnknownReason, Verdict,
            };
        }
    }

    pub mod uplinks {
        pub use warren_net::internal::nat::uplinks::{UplinkChange, Uplinks};
    }
}

pub mod nat_report {
    pub use crate::app::nat_report::{NatReport, run};
}

pub mod node {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::node::StartError;
    pub use crate::engine::node::Node;
}

pub mod on_thread {
    pub use crate::base::on_thread::{on_thread, start_reactor};
}

pub mod program {
    #[cfg(not(test))]
    pub use crate::compat::v0_2::program::{
        Failure, ask, completions, ctl, forward, id, invite, nat, page, publish, run, serve, ssh, subscribe,
    };
}

pub mod relay {
    pub use warren_net::internal::relay::{Attestor, HOP, STOP};

    pub mod attestation {
        pub use warren_net::internal::relay::attestation::{Attestor, PROTOCOL, request, respond};
    }

    pub mod client {
        pub use warren_net::internal::relay::client::{Behaviour, Error, Event, Transport, new};
    }

    pub mod reservations {
        pub use warren_net::internal::relay::reservations::{ReservationAction, Reservations};
    }

    pub mod server {
        pub use warren_net::internal::relay::server::{Behaviour, Event, Standing};
    }
}

pub mod rooms {
    pub use crate::{
        base::model::{
            Content, Data, Invitation, InvitationError, Keep, MuteError, NameError, Nick, Pattern, PeerName,
            PeerNameError, Role, Room, Subject, is_invisible, unprintable,
        },
        engine::rooms::{Context, RoomEvent, Rooms, StreamResult},
    };

    pub mod clock {
        pub use crate::{
            base::model::Timestamp,
            engine::rooms::clock::{Clock, PersistentClock},
        };
    }

    pub mod envelope {
        pub use crate::engine::rooms::envelope::{Body, Envelope, OpenError, Unverified, open, read, seal};
    }

    pub mod history {
        #[cfg(not(test))]
        pub use crate::compat::v0_2::history_files::Disk;
        pub use crate::{
            base::model::Keep,
            engine::rooms::history::{Class, Entry, Exchanges, History, Key, Pass},
        };

        pub mod disk {
            #[cfg(not(test))]
            pub use crate::compat::v0_2::history_files::{Disk, Stored};
            pub use crate::engine::rooms::history::disk::Saved;
        }

        #[cfg(any(test, feature = "fuzzing"))]
        pub mod fuzzing {
            pub use crate::engine::rooms::history::fuzzing::{exchange, file};
        }

        pub mod log {
            pub use crate::{
                base::model::Keep,
                engine::rooms::history::log::{Class, Entry, History, Key, Log, Remembered},
            };
        }

        pub mod service {
            pub use crate::engine::rooms::history::service::{
                Ended, ExchangeResult, Exchanges, Offer, PROTOCOL, delay,
            };
        }

        pub mod sync {
            pub use crate::engine::rooms::history::sync::{
                Hello, Initiator, Responder, Side, Step, Violation,
            };
        }
    }

    pub mod members {
        pub use crate::engine::rooms::members::{
            Announcer, Member, MemberChange, Members, Sign, answer_chance,
        };
    }

    pub mod plain {
        pub use crate::engine::rooms::plain::{Signer, verify};
    }

    pub mod private {
        pub use crate::{
            base::model::{Secret, invitation::secret::RoomId},
            engine::rooms::private::{
                Access, Admission, Change, Denied, Frame, FrameError, Identity, Incoming, Opened, PROTOCOL,
                PrivateEvent, PrivateRooms, Source, Update, stored_rooms,
            },
        };
    }

    pub mod replay {
        pub use crate::engine::rooms::replay::{Arrival, Freshness, Replay, Seen};
    }

    pub mod series {
        pub use crate::engine::rooms::series::{BATCH, HEADER_BYTES, Position, Value, Values};
    }
}

pub mod standard_streams {
    pub use crate::base::standard_streams::{print, print_error, write};
}
