//! The server's side of a protocol in which a stream has one request and one response, each behind its length.

use std::io;

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, future::BoxFuture};
use libp2p::{Stream, StreamProtocol};

use super::{Caller, Protocol, StreamEvent, Streams, frame};
use crate::{
    base::{protobuf::write_varint, timeout::io_timeout},
    net::limits,
};

pub(crate) struct Responder(Protocol<Option<Request>>);

/// A request that waits for [`Responder::respond`].
pub(crate) struct Request {
    pub(crate) caller: Caller,
    pub(crate) bytes: Vec<u8>,
    stream: Box<Stream>,
}

impl Responder {
    pub(crate) fn new(streams: &Streams, name: StreamProtocol, is_offered: bool) -> Self {
        let mut protocol =
            Protocol::new(streams, name, limits::RESPONSES, false).with_share(limits::RESPONSES_PER_PEER);
        protocol.offer(is_offered);
        Responder(protocol)
    }

    pub(crate) async fn next(&mut self) -> Request {
        loop {
            match self.0.next().await {
                StreamEvent::Inbound(caller, mut stream) => {
                    let read = async move {
                        let bytes = frame::read_bytes(&mut *stream, limits::RESPONDER_BYTES).await?;
                        Ok(Some(Request { caller, bytes, stream }))
                    };
                    self.serve(caller, read.boxed());
                }
                StreamEvent::Done(Some(request)) => return request,
                StreamEvent::Done(None) => {}
            }
        }
    }

    /// An empty response only closes the stream.
    pub(crate) fn respond(
        &mut self,
        Request { caller, mut stream, .. }: Request,
        response: BoxFuture<'static, Vec<u8>>,
    ) {
        let write = async move {
            let (mut message, mut framed) = (response.await, Vec::new());
            if !message.is_empty() {
                write_varint(&mut framed, message.len() as u64);
            }
            framed.append(&mut message);
            stream.write_all(&framed).await?;
            stream.close().await?;
            // A reset could overtake the response, so this waits for the client's end.
            stream.read(&mut [0]).await.map(|_| None)
        };
        self.serve(caller, write.boxed());
    }

    fn serve(&mut self, caller: Caller, step: BoxFuture<'static, io::Result<Option<Request>>>) {
        // The client notices a failure by itself.
        self.0.serve(caller, io_timeout(limits::RESPONSE_STEP, step).map(Result::unwrap_or_default), None);
    }
}
