//! Requests to the services of `warren serve` and of the Python client.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_engine::requests::{LONGEST_WAIT, Request, RequestError, check_length};
use warren_model::features;
use warren_tunnels::{Reason, Service};

use super::{Error, ErrorKind, Result, Warren, stream::explain};

impl Warren {
    /// Sends up to 1 MiB to a service of a peer, and returns the response, as `warren ask` does.
    ///
    /// This takes one round trip, and the node keeps the stream for the next request. A request is never handled
    /// twice. While the service's process restarts, the request waits for it.
    ///
    /// ```no_run
    /// # async fn example(node: warren::Warren, pi: warren::PeerId) -> warren::Result<()> {
    /// let response = node.request(pi, "upper", b"hello", std::time::Duration::from_secs(5)).await?;
    /// assert_eq!(response, b"HELLO");
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::sent`] is 0 if the request was not handled, and 1 if it may have been. In the first case the kinds are
    /// those of [`connect`](Self::connect). In the second, the kind is [`Other`](ErrorKind::Other) if the service has
    /// answered with an error, and otherwise [`Undelivered`](ErrorKind::Undelivered).
    pub async fn request(
        &self,
        peer: PeerId,
        service: impl AsRef<str>,
        payload: impl AsRef<[u8]>,
        timeout: Duration,
    ) -> Result<Vec<u8>> {
        if !features::REQUESTS.is_built {
            return Err(Error::not_built(features::REQUESTS));
        }
        let service = Service::named(service.as_ref()).map_err(Error::invalid)?;
        let request =
            Request { payload: payload.as_ref(), deadline: Instant::now() + timeout.min(LONGEST_WAIT) };
        check_length(request.payload.len()).map_err(|why| Error::new(ErrorKind::TooLarge, why))?;
        let handle = self.new_client();
        let attempt = || async {
            request.send_to(peer, &service, self.kept_streams(), &handle).await.map_err(|error| {
                let describe = |why: &dyn std::fmt::Display| format!("'{service}' at {peer}: {why}");
                match error {
                    RequestError::NotHandled { reason: Reason::Refused, .. } => {
                        Error::new(ErrorKind::Unreachable, describe(&"no process serves it at present"))
                    }
                    RequestError::NotHandled { reason, .. } => {
                        let (kind, why) = explain(reason);
                        Error::new(kind, describe(&why))
                    }
                    RequestError::Service(_) => {
                        Error::new(ErrorKind::Other, describe(&error)).after_sending(1)
                    }
                    _ => Error::new(ErrorKind::Undelivered, describe(&error)).after_sending(1),
                }
            })
        };
        self.retry_denied(attempt).await
    }
}
