//! The documented interface, as a program that embeds nodes uses it. All nodes are on loopback.
#![cfg(feature = "default")]

mod life;
mod rooms;
mod streams;
mod values;

use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use smol::{Timer, future};
use warren::{Builder, ErrorKind, Result, Room, Subscription, Warren};

/// Runs a test with no executor at all, and fails after a time that no machine needs.
fn run(test: impl Future<Output = Result<()>>) {
    let late = async {
        Timer::after(Duration::from_secs(90)).await;
        panic!("it takes too long");
    };
    future::block_on(future::or(Box::pin(test), late)).expect("no error");
}

fn builder(nick: &str) -> Builder {
    Warren::builder().nick(nick).loopback()
}

/// ada, who owns the private room `home`, and bob, who has just taken her invitation.
async fn family() -> Result<[(Warren, Room); 2]> {
    let (ada, bob) = (builder("ada").spawn().await?, builder("bob").spawn().await?);
    let home = ada.create_private("home").await?;
    let joined = bob.join(home.invite().await?).await?;
    Ok([(ada, home), (bob, joined)])
}

async fn next_text(subscription: &mut Subscription) -> Result<String> {
    Ok(subscription.next().await.expect("a message")?.text().into_owned())
}

fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind())
}

/// The path of a directory that does not exist yet, and that is removed with this.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("warren-library-{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        Scratch(std::env::temp_dir().join(name))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The test may not have created it.
        let _ = fs::remove_dir_all(&self.0);
    }
}
