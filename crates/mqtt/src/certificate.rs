//! Keeps the MQTT port closed while the TLS certificate or its key cannot be used, and retries until they
//! work. The rest of the server keeps running, so the node stays in the room.

use std::{
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
};

use smol::future;
use warren_base::{
    delay::Delay,
    faults::{FaultList, Kind, faults},
    logs, on_thread,
};
use warren_engine::settings::mqtt::CertificateFiles;
use warren_model::limits::NAMED_RETRY_MOST;
use warren_net::internal::transport::ServerConfig;
use warren_tunnels::local_ports::GuardedSocket;

use crate::{MqttServer, Server};

/// The subject under which the fault is reported.
const SUBJECT: &str = "--mqtt-cert";

/// The TLS configuration and the listening socket.
type Opened = (Arc<ServerConfig>, GuardedSocket);

/// A future that completes when the certificate and key can be used, and the port is open again.
pub(crate) type Reopening = future::Boxed<Opened>;

impl Server {
    /// Closes the port, reports the fault, and begins to retry `files`.
    pub(crate) fn await_certificate(&mut self, files: CertificateFiles) {
        self.listener = None;
        // The obstacle is the reason why the certificate cannot be used.
        if let Some(why) = self.files.obstacle() {
            report(&why, &self.room.faults);
        }
        self.reopening = Some(Box::pin(reopen(files, self.addr, self.room.faults.clone())));
    }

    /// Resumes listening once the certificate works.
    pub(crate) fn poll_certificate(&mut self, cx: &mut Context<'_>) {
        if let Some(reopening) = &mut self.reopening
            && let Poll::Ready((tls, listener)) = reopening.as_mut().poll(cx)
        {
            self.tls = Some(tls);
            self.listener = Some(listener);
            self.reopening = None;
            self.files.clear_obstacle();
            faults!(self.room.faults, Kind::NotListening).end(&SUBJECT);
            logs::info!("{SUBJECT} works now");
        }
    }
}

/// Retries `open` until it succeeds, at the slowest pace at which the node retries a configured address.
async fn reopen(files: CertificateFiles, addr: SocketAddr, faults: FaultList) -> Opened {
    loop {
        match open(files.clone(), addr).await {
            Ok(opened) => return opened,
            Err(why) => report(&why, &faults),
        }
        Delay::new(NAMED_RETRY_MOST).await;
    }
}

async fn open(files: CertificateFiles, addr: SocketAddr) -> Result<Opened, String> {
    // The files may be on a slow disk. `read` also collects their hashes, which are not needed here.
    let tls = on_thread::run(move || files.read(&mut Vec::new())).await.map_err(|e| e.to_string())??;
    let bound = MqttServer::bind(addr).map_err(|e| format!("--mqtt '{addr}' cannot be used: {e}"))?;
    Ok((tls, bound.listener))
}

fn report(why: &str, faults: &FaultList) {
    faults!(faults, Kind::NotListening)
        .begin(&SUBJECT, format!("MQTT's port is closed until you correct this: {why}"));
}
