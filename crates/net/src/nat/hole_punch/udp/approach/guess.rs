//! Port guessing for an approach (a punch without a relay), where the two peers start seconds apart, in
//! either order.
//!
//! The peer with random ports opens many sockets. It sends low-TTL openers from them first, and real probes
//! in later rounds. The other peer probes in two rounds, with different ports each time. Whichever peer sends
//! second hits the mappings of the first.

use std::time::Instant;

use futures::FutureExt;
use smol::future;
use warren_base::{logs, timeout::timeout};

use super::Approach;
use crate::nat::hole_punch::{
    limits,
    udp::{Error, Part, Plan, Punched, UdpPunch, open, plan::plan, probe},
};

impl UdpPunch {
    /// Starts a guess, if there is a plan for the two NATs and the budgets allow it now. The guess is
    /// cancelled when the returned sender is dropped, or when its turn is over and another peer is waiting.
    pub(super) fn guess(
        &mut self,
        approach: &Approach,
        hops: u8,
        now: Instant,
    ) -> Option<async_channel::Sender<()>> {
        let peer = approach.peer;
        let token = approach.token;
        let own = approach.own?;
        let other = approach.other?;
        let draw = move || plan(own, other, fastrand::u64(..));
        let Plan { kind, part } = draw().filter(|plan| !matches!(plan.part, Part::Search { .. }))?;
        let Some(datagrams) = self.take_datagrams(peer, now) else {
            // If a guess for another peer has used up its turn, cancel it, so that this peer can start at a
            // later tick.
            if let Some((end, running)) = &self.turn
                && *end <= now
                && !self.backed_off.contains_key(&peer)
            {
                running.close();
            }
            return None;
        };
        let mappings = match part {
            Part::Open { sockets, .. } => sockets.min(self.budget.allowance(self.nat, now).other),
            _ => 0,
        };
        let (stop, stopped) = async_channel::bounded::<()>(1);
        self.turn = Some((now + limits::GUESS_TURN, stopped.clone()));
        logs::debug!("punching a path to {peer}");
        self.protocol.spawn(async move {
            let guess = async {
                if let Part::Open { to, .. } = part {
                    return open(mappings, to, token, Some((hops, limits::GUESS_ROUND)), datagrams.uplinks())
                        .await;
                }
                // Discard packets left over from an earlier guess, which may have the same token.
                while datagrams.recv().now_or_never().flatten().is_some() {}
                for patience in [limits::GUESS_ROUND, limits::GUESS_PATIENCE] {
                    if let Some(Plan { part: Part::Probe { ip, ports }, .. }) = draw()
                        && let Some(path) = timeout(patience, probe(ip, &ports, token, &datagrams)).await
                    {
                        return path;
                    }
                }
                Err(Error::Missed)
            };
            let stopped = timeout(limits::GUESS_PATIENCE, stopped.recv()).map(|_| Err(Error::Missed));
            let path = future::or(guess, stopped).await;
            Punched { peer, kind: Some(kind), path, mappings, searched: None, datagrams }
        });
        Some(stop)
    }
}
