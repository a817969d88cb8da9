//! Serves the upgrades by which local programs send requests and answer them. docs/reference/json.md has their side,
//! and `warren_engine::requests` the format between nodes.
//!
//! - This file sends the requests of a client, one at a time.
//! - `any`: chooses a device for a request that names none.
//! - `workers`: the processes that serve a name, and their idle workers.
//! - `calls`: passes the calls of peers to those workers.

mod any;
mod calls;
mod workers;

use std::{
    net::Shutdown,
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use smol::future::or;
use socket2::Socket;
use tinyjson::JsonValue;
use warren_base::{delay::Delay, memory, mutex::Mutex, optional::run_if};
use warren_engine::{
    api::{Handle, Refusal},
    requests::{Framed, KeptStreams, LONGEST_WAIT, Request, RequestError, check_length},
};
use warren_model::{
    PeerName,
    features::{EXEC, REQUESTS},
};
use warren_net::internal::transport::readiness::PolledSocket;
use warren_tunnels::Service;

use self::{any::Rotation, workers::Workers};
use super::json::{self, Object, Reading};

/// A request of up to this size is small. A larger one waits while the node is short of memory, and is sent only to a
/// device that holds a worker for it.
const SMALL_BYTES: usize = 16 * 1024;

/// The longest time for which a resolved name is reused, since a name can also expire.
const NAME_TIME: Duration = Duration::from_millis(100);

/// What the clients of one control socket share for requests.
pub(super) struct Requests {
    pub(super) workers: Arc<Workers>,
    kept_streams: KeptStreams,
    rotation: Rotation,
    /// The clients that have had an answer and have sent nothing since. The first has been idle longest.
    idle_clients: Mutex<Vec<Arc<Socket>>>,
}

impl Requests {
    /// Also returns the future that serves the calls of peers. It never completes.
    pub(super) fn new() -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let (workers, calls) = Workers::new();
        let serving = run_if(|| REQUESTS.is_built, calls::serve_all(workers.clone(), calls));
        let requests = Requests {
            workers,
            kept_streams: KeptStreams::default(),
            rotation: Rotation::default(),
            idle_clients: Mutex::default(),
        };
        (Arc::new(requests), async {
            serving.await;
            std::future::pending().await
        })
    }

    /// Disconnects the client that has been idle longest, to make room for another. Returns whether there was one.
    pub(super) fn dismiss_idle_client(&self) -> bool {
        let mut idle_clients = self.idle_clients.lock();
        if idle_clients.is_empty() {
            return false;
        }
        let client = idle_clients.remove(0);
        // The client may be writing a request just now, and then reads this as the answer. It may also be gone.
        let error = json::error(None, None, "too_many_clients", "this connection was idle; connect again");
        let _ = client.send((error + "\n").as_bytes());
        let _ = client.shutdown(Shutdown::Both);
        true
    }

    /// Waits for the next line of a client that has had an answer. Returns `None` if it leaves or is dismissed.
    async fn next_line(&self, client: &mut Framed, socket: &Arc<Socket>) -> Option<String> {
        self.idle_clients.lock().push(socket.clone());
        let line = client.read_line().await;
        let mut idle_clients = self.idle_clients.lock();
        let at = idle_clients.iter().rposition(|other| Arc::ptr_eq(other, socket))?;
        idle_clients.remove(at);
        line
    }
}

/// The device that a request has gone to.
struct Device {
    peer: PeerId,
    name: String,
    /// The peer ID as text, which is slow to compute.
    id: String,
}

/// The device of a client's latest request.
struct Resolved {
    device: Arc<Device>,
    /// The value of [`Handle::changes`] before the name was resolved.
    changes: usize,
    at: Instant,
}

/// Why a client's request has no response.
enum Failed {
    /// The request is invalid, and the connection ends.
    Invalid(String),
    Refused(Refusal),
    At(Arc<Device>, RequestError),
}

impl From<Refusal> for Failed {
    fn from(refusal: Refusal) -> Self {
        Failed::Refused(refusal)
    }
}

/// Serves the upgrade `request` until the client disconnects.
pub(super) async fn send_requests(polled: PolledSocket, requests: &Requests, handle: &Handle) -> Option<()> {
    let socket = polled.get_ref().clone();
    let mut client = Framed::new(polled);
    let mut resolved = None;
    let mut head_line = client.read_line().await?;
    loop {
        let head = json::read(&head_line).unwrap_or(JsonValue::Null);
        let limit = head.number("timeoutMs").map_or(LONGEST_WAIT, |ms| Duration::from_millis(ms as u64));
        let deadline = Instant::now() + limit.min(LONGEST_WAIT);
        let length = head.number("length").ok_or("a request needs a JSON line with 'length'".into());
        let result = match length.and_then(|length| check_length(length as usize)) {
            Ok(length) => {
                while length > SMALL_BYTES && Instant::now() < deadline && is_memory_exhausted() {
                    Delay::new(memory::limits::RETRY).await;
                }
                let request = Request { payload: &client.read_payload(length).await?, deadline };
                let on_chosen = |device: &Device| report_device(&head, device, &socket);
                let sending =
                    async { Some(send(&head, &request, &on_chosen, &mut resolved, requests, handle).await) };
                or(sending, client.closed()).await?
            }
            Err(why) => Err(Failed::Invalid(why)),
        };
        let (line, payload) = match &result {
            Ok((device, payload)) => (
                device.describe(Object::event("ok")).number("length", payload.len() as u32).line(),
                &payload[..],
            ),
            Err(failed) => (failed.line(head.text("service")), &[][..]),
        };
        client.write(&[line.as_bytes(), b"\n", payload].concat()).await?;
        if let Err(Failed::Invalid(_)) = result {
            return None;
        }
        // An idle client holds no response.
        drop(result);
        head_line = requests.next_line(&mut client, &socket).await?;
    }
}

async fn send(
    head: &JsonValue,
    request: &Request<'_>,
    on_chosen: &(dyn Fn(&Device) + Sync),
    resolved: &mut Option<Resolved>,
    requests: &Requests,
    handle: &Handle,
) -> Result<(Arc<Device>, Vec<u8>), Failed> {
    let service = Service::named(head.text("service")).map_err(Failed::Invalid)?;
    if !head.has("peer") {
        let sending = any::send(head, request, on_chosen, requests, handle);
        let result = run_if(|| EXEC.is_built, sending).await;
        return result.unwrap_or(Err(Refusal::NotBuilt(EXEC.noun).into()));
    }
    let device = resolve(head.text("peer"), resolved, handle).await?;
    match request.send_to(device.peer, &service, &requests.kept_streams, handle).await {
        Ok(response) => Ok((device, response)),
        Err(error) => Err(Failed::At(device, error)),
    }
}

/// Returns the device that a name means now. A name can pass to another device with any event of the node.
async fn resolve(name: &str, latest: &mut Option<Resolved>, handle: &Handle) -> Result<Arc<Device>, Failed> {
    let changes = handle.changes();
    if let Some(latest) = latest
        && latest.changes == changes
        && latest.device.name == name
        && latest.at.elapsed() < NAME_TIME
    {
        return Ok(latest.device.clone());
    }
    let parsed = name.parse::<PeerName>().map_err(|why| Failed::Invalid(why.to_string()))?;
    let device = match handle.resolve(parsed).await {
        Ok(peer) | Err(Refusal::Itself(peer)) => Device::new(peer, name.into()),
        Err(refusal) => return Err(refusal.into()),
    };
    *latest = Some(Resolved { device: device.clone(), changes, at: Instant::now() });
    Ok(device)
}

fn is_memory_exhausted() -> bool {
    memory::usage(Instant::now()).is_some_and(|usage| usage.is_exhausted())
}

/// Tells a client that wants to know which device gets its request.
fn report_device(head: &JsonValue, device: &Device, client: &Socket) {
    if matches!(json::value::field(head, "progress"), Some(JsonValue::Boolean(true))) {
        // The client waits for its response, so its socket has space for a line.
        let _ = client.send((device.describe(Object::event("chosen")).line() + "\n").as_bytes());
    }
}

impl Device {
    fn new(peer: PeerId, name: String) -> Arc<Self> {
        Arc::new(Device { peer, name, id: peer.to_string() })
    }

    fn describe(&self, object: Object) -> Object {
        object.text("peerId", &self.id).text("name", &self.name)
    }
}

impl Failed {
    /// Returns the error for the client.
    fn line(&self, service: &str) -> String {
        let (device, error) = match self {
            Failed::Invalid(why) => return json::error(Some("upgrade"), Some("0"), "bad_value", why),
            Failed::Refused(refusal) => {
                return json::answer_line("upgrade", Some("0"), &Err(refusal.clone()));
            }
            Failed::At(device, error) => (device, error),
        };
        let code = match error {
            RequestError::NotHandled { .. } => "tunnel",
            RequestError::Service(_) => "service",
            RequestError::Lost | RequestError::Offline => "outcome_unknown",
            RequestError::TimedOut => "timeout",
        };
        let target = format!("'{service}' at {}: ", device.name);
        let why = error.to_string();
        // The refusal of a channel begins with the service and the peer's ID.
        let own_words = why.strip_prefix(&format!("'{service}' at {}: ", device.id)).unwrap_or(&why);
        let line = json::error(Some("upgrade"), Some("0"), code, &(target + own_words));
        device.describe(Object::continued(line)).text("text", own_words).line()
    }
}
