//! The services that a relay offers to other libp2p programs besides circuits: a rendezvous point, and
//! dial-backs for AutoNAT v1.
//!
//! This module also counts the requests that the relay refuses, for the metrics and for a fault.

use std::time::Instant;

use futures::FutureExt;
use smol::future;
use warren_base::faults::{FaultList, Kind, faults};
use warren_net::internal::{
    connections::table::ConnectionTable,
    nat::autonat::{
        AutoNat,
        server::DialPolicy,
        v1::{self, DialBackError},
    },
    protocols::{
        Streams,
        responder::{Request, Responder},
    },
    relay::{
        RelayLimits, limits,
        rendezvous::{self, RendezvousPoint},
    },
    scope::{self, Networks},
};

/// The kinds of requests that a relay can refuse, as the metrics name them.
pub const REQUESTS: [&str; 5] = ["reservation", "circuit", "registration", "discovery", "dial_back"];

/// How often each of the [`REQUESTS`] was refused. The numbers wrap around.
pub type Refusals = [u32; REQUESTS.len()];

pub struct RelayServices {
    /// The registrations of the rendezvous point.
    point: RendezvousPoint,
    /// Receives and answers the requests to the rendezvous point.
    rendezvous: Responder,
    /// Receives and answers the requests of AutoNAT v1.
    dial_backs: Responder,
    /// The number of dial-backs that AutoNAT has not admitted.
    refused_dials: u32,
    /// The refusals at the latest review.
    reported_refusals: Refusals,
}

/// A request that the node has to pass to [`RelayServices::on_rendezvous`] or
/// [`RelayServices::on_dial_back`].
pub enum ServiceRequest {
    Rendezvous(Request),
    DialBack(Request),
}

impl RelayServices {
    pub fn new(streams: &Streams, is_relay: bool) -> Self {
        RelayServices {
            point: RendezvousPoint::new(fastrand::u32(..)),
            rendezvous: Responder::new(streams, rendezvous::PROTOCOL, is_relay).keeping_streams(streams),
            dial_backs: Responder::new(streams, v1::PROTOCOL, is_relay),
            refused_dials: 0,
            reported_refusals: Refusals::default(),
        }
    }

    pub async fn next(&mut self) -> ServiceRequest {
        future::or(
            self.dial_backs.next().map(ServiceRequest::DialBack),
            self.rendezvous.next().map(ServiceRequest::Rendezvous),
        )
        .await
    }

    pub fn on_rendezvous(&mut self, request: Request, relay: &RelayLimits, now: Instant) {
        let max_registrations = relay.reservations * limits::REGISTRATIONS_PER_RESERVATION;
        let response = self.point.on_request(request.caller, &request.bytes, max_registrations, now);
        self.rendezvous.respond(request, future::ready(response).boxed());
    }

    /// Answers an AutoNAT v1 request by dialling the client's addresses, if the policy and the rate limit
    /// allow.
    pub fn on_dial_back(
        &mut self,
        request: Request,
        autonat: &mut AutoNat,
        table: &ConnectionTable,
        networks: &Networks,
        now: Instant,
    ) {
        let client = request.caller.peer;
        let observed = table.ips(|peer| *peer == client).map(|(_, ip)| ip).collect();
        let policy = DialPolicy { client, observed, networks: networks.clone() };
        // A relayed connection does not show the client's address.
        let direct_addr = table
            .addresses(|peer| *peer == client)
            .map(|(_, addr)| addr)
            .find(|addr| !scope::is_circuit(addr));
        let targets = direct_addr
            .ok_or(DialBackError::Refused)
            .and_then(|direct_addr| v1::targets(&request.bytes, direct_addr, &policy));
        let dials = targets.and_then(|targets| {
            if autonat.admit(&policy, now) {
                return autonat.dial_for_v1(client, targets);
            }
            self.refused_dials = self.refused_dials.wrapping_add(1);
            Err(DialBackError::Refused)
        });
        let response = dials.unwrap_or_else(|error| future::ready(v1::response(Err(error))).boxed());
        self.dial_backs.respond(request, response);
    }

    pub fn registrations(&self, now: Instant) -> usize {
        self.point.registrations(now)
    }

    /// Combines the refusals of these services with the relay's own refusals of reservations and circuits.
    pub fn refusals(&self, [reservations, circuits]: [u32; 2]) -> Refusals {
        let [registrations, discoveries] = self.point.refused();
        [reservations, circuits, registrations, discoveries, self.refused_dials]
    }

    /// Reports a fault if a request was refused since the last call. `relay_refusals` is as for
    /// [`Self::refusals`].
    pub fn review(&mut self, relay_refusals: [u32; 2], faults: &FaultList) {
        let refusals = self.refusals(relay_refusals);
        let before = std::mem::replace(&mut self.reported_refusals, refusals);
        let Some(changed) = (0..REQUESTS.len()).find(|at| before[*at] != refusals[*at]) else { return };
        let request = REQUESTS[changed];
        let remedy = match request {
            "reservation" => "raise --max-reservations",
            "registration" => "have peers use fewer namespaces, raise --max-reservations",
            "circuit" => "raise --max-circuits and --max-circuits-per-peer",
            _ => "have peers ask less often",
        };
        faults!(faults, Kind::OverBudget).report_intermittent(&"relay", format!("this relay was full for a peer, and has refused its {request}; {remedy}, or serve fewer peers with --allow"));
    }
}
