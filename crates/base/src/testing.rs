//! Values, streams and swarms that the unit tests of all crates need.

use std::{
    cell::RefCell,
    env, fs, io,
    net::{IpAddr, SocketAddr},
    os::unix::net::UnixStream,
    path::PathBuf,
    pin::Pin,
    sync::atomic::{AtomicUsize, Ordering},
    task::{Context, Poll},
    time::Duration,
};

use async_io::Async;
use futures::{AsyncRead, AsyncWrite, io::Cursor};
use libp2p::{
    Multiaddr, PeerId, Swarm, Transport,
    core::upgrade::Version,
    identity::Keypair,
    noise,
    swarm::{self, NetworkBehaviour},
    yamux,
};

/// Returns the number of seeds or items for a test that costs much processor time: `quick`, or `thorough` if
/// `WARREN_THOROUGH` is set, as in `.ci/gate`.
///
/// Both numbers must exceed the bounds that the test is about.
pub fn effort<T>(quick: T, thorough: T) -> T {
    if env::var_os("WARREN_THOROUGH").is_some() { thorough } else { quick }
}

pub fn addr(text: &str) -> Multiaddr {
    text.parse().expect("a multiaddr")
}

pub fn socket_addr(text: &str) -> SocketAddr {
    text.parse().expect("an address with a port")
}

pub fn ip(text: &str) -> IpAddr {
    text.parse().expect("an IP address")
}

/// Returns a peer ID without a key. The IDs sort in the order of their numbers.
pub fn peer(number: usize) -> PeerId {
    let mut bytes = vec![0x12, 0x20];
    bytes.extend([0; 24]);
    bytes.extend((number as u64).to_be_bytes());
    PeerId::from_bytes(&bytes).expect("a SHA-256 multihash")
}

pub fn peers<const N: usize>() -> [PeerId; N] {
    std::array::from_fn(|_| PeerId::random())
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes hexadecimal digits, ignoring white space.
pub fn from_hex(text: &str) -> Vec<u8> {
    let digits: String = text.split_whitespace().collect();
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal");
    (0..digits.len()).step_by(2).map(byte).collect()
}

/// Creates a swarm with upstream's Noise and yamux, which closes unused connections after `idle`.
pub fn swarm_on<T, B: NetworkBehaviour>(
    transport: T,
    version: Version,
    key: &Keypair,
    behaviour: B,
    idle: Duration,
) -> Swarm<B>
where
    T: Transport<Error: Send + Sync, Dial: Send, ListenerUpgrade: Send> + Send + Unpin + 'static,
    T::Output: AsyncRead + AsyncWrite + Send + Unpin,
{
    let transport = transport
        .upgrade(version)
        .authenticate(noise::Config::new(key).expect("a key"))
        .multiplex(yamux::Config::default());
    let config =
        swarm::Config::with_executor(|task| smol::spawn(task).detach()).with_idle_connection_timeout(idle);
    Swarm::new(transport.boxed(), behaviour, key.public().to_peer_id(), config)
}

/// Reads from its cursor, and discards what is written.
pub struct Loop(pub Cursor<Vec<u8>>);

impl AsyncRead for Loop {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Loop {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

pub fn duplex() -> (Async<UnixStream>, Async<UnixStream>) {
    Async::<UnixStream>::pair().expect("a pair of sockets")
}

/// A directory for one test, which is removed at its end.
pub struct TestDir(pub PathBuf);

impl TestDir {
    #[allow(clippy::new_without_default, reason = "it creates a directory, which a default should not do")]
    pub fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let dir = env::temp_dir().join(format!("warren-test-{}-{number}", std::process::id()));
        fs::create_dir_all(&dir).expect("a directory");
        Self(dir)
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

thread_local! {
    static SEEDED: RefCell<Option<fastrand::Rng>> = const { RefCell::new(None) };
}

/// Makes the bytes of [`crate::random`] repeatable on this thread. They differ from `fastrand`'s output for the
/// same seed.
pub fn seed_random(seed: u64) {
    SEEDED.set(Some(fastrand::Rng::with_seed(seed).fork()));
}

/// Fills a buffer, and returns `true`, if this thread has called [`seed_random`].
pub(crate) fn fill_if_seeded(bytes: &mut [u8]) -> bool {
    SEEDED.with_borrow_mut(|seeded| seeded.as_mut().map(|rng| rng.fill(bytes))).is_some()
}
