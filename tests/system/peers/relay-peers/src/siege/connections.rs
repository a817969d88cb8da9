//! What hostile peers do with connections as such.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use libp2p::identity::Keypair;
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::raw::{Link, secure};
use super::{Done, Site};
use crate::from;

/// Handshakes that are under way at once. A node refuses most of them where there are more.
const HANDSHAKES: usize = 16;

/// What takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(10);

/// A connection on which nothing is said, until the node ends it.
pub(super) async fn half_open(number: u32, site: &Site, done: &Done) -> Result<()> {
    let mut stream = from::connect(site.home(number), site.tcp).await?;
    done.add(1);
    stream.read_to_end(&mut Vec::new()).await?;
    Ok(())
}

/// A connection with its handshake, likewise.
pub(super) async fn whole(number: u32, site: &Site, done: &Done) -> Result<()> {
    let link = Link::new(site.home(number), site.tcp, &Keypair::generate_ed25519()).await?;
    done.add(1);
    link.hold().await
}

/// Handshakes at a pace, each under a new key. What the node accepts is closed at once.
pub(super) async fn handshakes(site: &Site, done: &Arc<Done>) -> Result<()> {
    let mut pace = interval(Duration::from_secs(1) / site.rate);
    pace.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let at_once = Arc::new(Semaphore::new(HANDSHAKES));
    loop {
        pace.tick().await;
        let (slot, from, to) = (Arc::clone(&at_once).acquire_owned().await?, site.address(), site.tcp);
        let done = Arc::clone(done);
        tokio::spawn(async move {
            // The node may refuse it.
            let _ = timeout(PATIENCE, secure(from, to, &Keypair::generate_ed25519())).await;
            done.add(1);
            drop(slot);
        });
    }
}
