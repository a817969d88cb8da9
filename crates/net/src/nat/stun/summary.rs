//! Formats a [`Verdict`], STUN's classification of the NAT: as a [`NatSummary`] for frontends, and as a line
//! for the log.
//!
//! Mapping and filtering are the terms of RFC 4787.

use std::{fmt, net::SocketAddr, time::Instant};

use super::verdict::{Allocation, Filtering, Mapping, UnknownReason, Verdict};
use crate::nat::report::NatSummary;

impl NatSummary {
    pub fn of(verdict: &Verdict) -> Self {
        let mapping = match verdict.mapping {
            Mapping::NoNat => "none",
            Mapping::EndpointIndependent => "endpoint-independent",
            Mapping::AddressDependent => "address-dependent",
            Mapping::AddressAndPortDependent => "address-and-port-dependent",
            Mapping::Unknown(_) => "unknown",
        };
        let filtering = match verdict.filtering {
            Filtering::EndpointIndependent => "endpoint-independent",
            Filtering::AddressDependent => "address-dependent",
            Filtering::AddressAndPortDependent => "address-and-port-dependent",
            Filtering::Unknown => "unknown",
        };
        let ports = match verdict.allocation {
            Allocation::Single if has_one_destination(verdict) => "unknown",
            Allocation::Single => "single",
            Allocation::Sequential { .. } => "sequential",
            Allocation::Random { .. } => "random",
            Allocation::Block(_) => "block",
        };
        let family = verdict.family.to_string();
        let external = verdict.external.clone();
        NatSummary { family, mapping, filtering, ports, external, reach: reach(verdict) }
    }
}

impl Verdict {
    /// Formats the verdict for the log, with the evidence and its age.
    pub fn display(&self, now: Instant) -> impl fmt::Display {
        fmt::from_fn(move |f| {
            write!(f, "{}: {}", self.family, NatSummary::of(self))?;
            match self.allocation {
                Allocation::Single => {}
                Allocation::Sequential { step, spread } => write!(f, " (step {step}, spread {spread})")?,
                Allocation::Random { spread } => write!(f, " (spread {spread})")?,
                Allocation::Block(block) => {
                    write!(f, " ({} ports, {} mappings to spare)", block.size, block.spare())?
                }
            }
            f.write_str(match self.mapping {
                Mapping::Unknown(UnknownReason::NoResponse) => "; no server responds",
                Mapping::Unknown(UnknownReason::OneServer) => "; only one server responds",
                Mapping::Unknown(UnknownReason::OneAddress) => "; only one server address responds",
                Mapping::Unknown(UnknownReason::InsideServer) => "; no server outside this network responds",
                _ => "",
            })?;
            let Some(first) = self.observations.first() else { return Ok(()) };
            let servers: Vec<SocketAddr> = self.observations.iter().map(|seen| seen.server).collect();
            let age = now.saturating_duration_since(first.at).as_secs();
            write!(f, "; {} seen as {:?} by {servers:?} {age} s ago", first.local, self.external)
        })
    }
}

/// Whether at most one destination has seen the external port, which does not show whether others see it too.
fn has_one_destination(verdict: &Verdict) -> bool {
    matches!(verdict.mapping, Mapping::Unknown(why) if why != UnknownReason::OneAddress)
}

/// Describes for the user which peers can be reached directly from behind this NAT.
fn reach(verdict: &Verdict) -> &'static str {
    if verdict.external.is_empty() {
        return "no server responds: UDP may be blocked; direct by TCP to peers that can be dialled, a relay for all \
                others";
    }
    match (verdict.mapping, verdict.filtering, verdict.allocation) {
        (Mapping::Unknown(UnknownReason::InsideServer), ..) => {
            "the NAT is unknown, since no server outside this network responds; through a relay in this network, \
             most peers can still connect directly"
        }
        (Mapping::Unknown(_), _, Allocation::Single) => {
            "the NAT is unknown, since only one server address responds; if it keeps one port, as most do, \
             most peers can connect directly"
        }
        (Mapping::NoNat | Mapping::EndpointIndependent, Filtering::EndpointIndependent, _) => {
            "others can dial this node: direct to everybody"
        }
        (Mapping::NoNat | Mapping::EndpointIndependent, ..) => {
            "direct to everybody, also behind other NATs; to those with random ports by guessing, which takes seconds \
             and may fail"
        }
        (_, _, Allocation::Sequential { .. }) => {
            "direct to peers whose NAT keeps one port or has sequential ones, by prediction; a relay for NATs with \
             random ports"
        }
        (_, _, Allocation::Block(_)) => {
            "direct to peers whose NAT keeps one port; to those with a block of ports by guessing, which takes seconds \
             and may fail; a relay for all others"
        }
        _ => {
            "direct to peers whose NAT keeps one port, by guessing, which takes seconds and may fail; a relay for NATs \
             like this one, since there are too many pairs of ports to guess"
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::nat::stun::{Family, verdict::Observation};

    fn verdict(mapping: Mapping, filtering: Filtering, allocation: Allocation) -> Verdict {
        Verdict {
            family: Family::V4,
            mapping,
            filtering,
            allocation,
            preserves_port: None,
            external: vec!["203.0.113.1:4001".parse().expect("valid")],
            observations: Vec::new(),
            tests: Vec::new(),
            mapping_at: None,
            filtering_at: None,
        }
    }

    #[test]
    fn each_kind_of_nat_has_its_words_and_its_reach() {
        let (open, closed) = (Filtering::EndpointIndependent, Filtering::AddressAndPortDependent);
        let random = Allocation::Random { spread: 9999 };
        for (mapping, filtering, allocation, words, reach) in [
            (Mapping::NoNat, open, Allocation::Single, "none", "others can dial"),
            (Mapping::NoNat, closed, Allocation::Single, "none", "direct to everybody, also"),
            (
                Mapping::EndpointIndependent,
                open,
                Allocation::Single,
                "endpoint-independent",
                "others can dial",
            ),
            (
                Mapping::Unknown(UnknownReason::OneServer),
                closed,
                Allocation::Single,
                "unknown",
                "the NAT is unknown",
            ),
            (Mapping::Unknown(UnknownReason::OneServer), closed, random, "unknown", "direct to peers"),
            (
                Mapping::Unknown(UnknownReason::InsideServer),
                open,
                Allocation::Single,
                "unknown",
                "the NAT is unknown",
            ),
            (
                Mapping::AddressAndPortDependent,
                closed,
                random,
                "address-and-port-dependent",
                "direct to peers",
            ),
        ] {
            let meaning = NatSummary::of(&verdict(mapping, filtering, allocation));
            assert_eq!(meaning.mapping, words);
            assert!(meaning.reach.starts_with(reach), "{meaning:?}");
        }
        let mut unanswered = verdict(Mapping::Unknown(UnknownReason::NoResponse), closed, Allocation::Single);
        unanswered.external.clear();
        assert!(NatSummary::of(&unanswered).reach.contains("blocked"));
    }

    #[test]
    fn the_log_has_the_words_and_the_evidence() {
        let closed = Filtering::AddressAndPortDependent;
        let ports = Allocation::Sequential { step: 1, spread: 1 };
        let mut seen = verdict(Mapping::AddressAndPortDependent, closed, ports);
        let (local, mapped) = ("192.168.1.2:4001".parse().expect("valid"), seen.external[0]);
        let (server, at) = ("198.51.100.10:3478".parse().expect("valid"), Instant::now());
        seen.observations.push(Observation { local, server, mapped, at, number: 0 });
        assert_eq!(
            seen.display(at + Duration::from_secs(90)).to_string(),
            "IPv4: mapping address-and-port-dependent, filtering address-and-port-dependent, ports sequential \
             (step 1, spread 1); 192.168.1.2:4001 seen as [203.0.113.1:4001] by [198.51.100.10:3478] 90 s ago"
        );
        let unseen =
            verdict(Mapping::Unknown(UnknownReason::NoResponse), Filtering::Unknown, Allocation::Single);
        assert_eq!(
            unseen.display(at).to_string(),
            "IPv4: mapping unknown, filtering unknown, ports unknown; no server responds"
        );
    }
}
