//! Handles the large payloads of one JSON lines client, which uploads and reads them in parts.
//!
//! A `read` is answered when the node has the payload, and not in the order of the commands, so that a slow
//! `read` does not hold up the client's other commands. The same applies to a `search`.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
    task::Poll,
};

use async_channel::Sender;
use futures::{FutureExt, future::BoxFuture};
use smol::future;
use warren_base::base64;
use warren_engine::api::{
    Answer, ClientTask, Command, Handle, LargePayload, Part, Refusal, Upload, limits::PART_BYTES,
};
use warren_model::features;
use warren_rooms::{RoomError, SendMode};

use super::{LineSource, QueuedAnswer, Step};
use crate::app::frontend::{
    commands::Parsed,
    json::{self, Object},
    stdio::Line,
};

/// Maximum number of pending `read` and `search` commands of one client, each of which holds at most one line
/// of JSON. Further commands wait behind them.
const MAX_PENDING_READS: usize = 8;

/// A client's unfinished upload, and its pending reads and searches.
#[derive(Default)]
pub(super) struct Parts<'a> {
    /// The upload in progress. Its buffer is the node's only copy, and becomes the large payload of the
    /// message.
    upload: Option<Upload>,
    /// The pending reads and searches. Each queues its own answer.
    reads: Vec<BoxFuture<'a, ()>>,
}

impl<'a> Parts<'a> {
    /// Handles a command if it is a search or concerns a part, and passes any other on. A complete upload
    /// becomes a command that sends it.
    ///
    /// A `read` may ask to pause the client's events. `is_paused` is then set until the last part is read.
    pub(super) fn intercept(
        &mut self,
        parsed: Parsed,
        handle: &Handle,
        answers: &Sender<QueuedAnswer>,
        is_paused: &'a AtomicBool,
    ) -> Step {
        if !features::HAS_LARGE {
            return Step::Submit(parsed);
        }
        if let Command::ClientTask(ClientTask::Search(_)) = parsed.command {
            self.reads.push(Box::pin(search(parsed, handle.clone(), answers.clone())));
            return Step::Later;
        }
        let Parsed { command: Command::Part(part), name, id, .. } = parsed else {
            return Step::Submit(parsed);
        };
        let result = match part {
            Part::Begin(upload) => self.begin(upload, handle.largest_value()),
            Part::Append(bytes) => self.append(&bytes),
            Part::Read { room, large, offset, pauses, may_fetch } => {
                is_paused.store(pauses, Ordering::Relaxed);
                let size = large.size as u64;
                let payload = handle.find_payload(room, &large, may_fetch);
                let answers = answers.clone();
                self.reads.push(Box::pin(async move {
                    let part = part_of(payload.await, offset).await;
                    let has_more = part.as_ref().is_ok_and(|bytes| offset + (bytes.len() as u64) < size);
                    if !has_more {
                        is_paused.store(false, Ordering::Relaxed);
                    }
                    let line = read_line(part, id.as_deref(), offset);
                    // The client may be gone.
                    let _ = answers.send(QueuedAnswer::Ready(line)).await;
                }));
                return Step::Later;
            }
        };
        match self.upload.take_if(|upload| upload.data.bytes.len() == upload.size) {
            Some(Upload { room, data, media_type, name: file, if_alone, reply, is_original, .. }) => {
                let command = Command::SendLarge { room, data, media_type, name: file, is_original };
                let command = command.in_mode(SendMode { if_alone, reply, ..SendMode::default() });
                Step::Submit(Parsed { command, name, id, typed: None })
            }
            None => Step::Answer(json::answer_line(name, id.as_deref(), &result)),
        }
    }

    /// Returns the client's next line, and drives the pending reads meanwhile. At the end of the input, waits
    /// for them to finish.
    pub(super) async fn next_line(&mut self, input: &mut impl LineSource) -> io::Result<Option<Line>> {
        self.answer_reads(Some(MAX_PENDING_READS - 1)).await;
        let line = future::or(input.next(), self.answer_reads(None).map(|()| Ok(None))).await?;
        if line.is_none() {
            self.answer_reads(Some(0)).await;
        }
        Ok(line)
    }

    /// Drives the pending reads until at most `max_pending` are left. With `None`, it never completes.
    fn answer_reads(&mut self, max_pending: Option<usize>) -> impl Future<Output = ()> {
        future::poll_fn(move |cx| {
            if features::HAS_LARGE {
                self.reads.retain_mut(|read| read.as_mut().poll(cx).is_pending());
            }
            if max_pending.is_some_and(|max_pending| self.reads.len() <= max_pending) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
    }

    /// Starts an upload of at most `most` bytes, and discards an unfinished one.
    fn begin(&mut self, mut upload: Upload, most: usize) -> Result<Answer, Refusal> {
        self.upload = None;
        if upload.size > most {
            return Err(Refusal::TooLarge { size: upload.size, most });
        }
        upload.data.bytes = Vec::with_capacity(upload.size);
        self.upload = Some(upload);
        Ok(Answer::Done)
    }

    /// Appends to the upload. Exceeding the announced size discards the upload.
    fn append(&mut self, bytes: &[u8]) -> Result<Answer, Refusal> {
        if self.upload.as_ref().is_some_and(|upload| upload.data.bytes.len() + bytes.len() > upload.size) {
            self.upload = None;
        }
        let why = "no value lacks so many bytes; begin with 'send_large' and its whole 'size'";
        let upload = self.upload.as_mut().ok_or_else(|| RoomError::Publish(why.into()))?;
        upload.data.bytes.extend_from_slice(bytes);
        Ok(Answer::Done)
    }
}

/// Submits a search, and queues its answer.
async fn search(parsed: Parsed, handle: Handle, answers: Sender<QueuedAnswer>) {
    let Parsed { command, name, id, typed } = parsed;
    // Only a stopping node refuses commands. The fallback is a receiver whose sender is dropped, from which
    // the task that writes the client's answers learns that the node has stopped.
    let answer = handle.enqueue(command).await.unwrap_or_else(|_| async_channel::bounded(1).1);
    // The client may be gone.
    let _ = answers.send(QueuedAnswer::Awaited { name, id, typed: typed.map(Box::new), answer }).await;
}

/// Reads the part of a large payload that begins at `offset`.
async fn part_of(payload: Result<LargePayload, Refusal>, offset: u64) -> Result<Vec<u8>, Refusal> {
    let payload = payload?;
    // Reading fails if the file is damaged or the disk does not respond.
    payload
        .read(offset.try_into().unwrap_or(usize::MAX), PART_BYTES)
        .await
        .map_err(|_| Refusal::NoPayload(payload.len()))
}

/// Encodes the answer to a `read`.
fn read_line(part: Result<Vec<u8>, Refusal>, id: Option<&str>, offset: u64) -> String {
    match part {
        Ok(bytes) => {
            let ok = Object::continued(json::answer_line("read", id, &Ok(Answer::Done)));
            ok.number("offset", offset).text("bytes", &base64::encode(&bytes)).line()
        }
        Err(refusal) => json::answer_line("read", id, &Err(refusal)),
    }
}

#[cfg(test)]
mod tests {
    use async_channel::Receiver;
    use warren_engine::api::{InternalRequest, PayloadCommand, Queued};
    use warren_model::{event::Event, large::Large};
    use warren_rooms::EventBus;

    use super::*;
    use crate::app::frontend::json_lines::{Carrier, Sink, run};

    struct Input(Receiver<String>);

    impl LineSource for Input {
        async fn next(&mut self) -> io::Result<Option<Line>> {
            Ok(self.0.recv().await.ok().map(Line::Text))
        }
    }

    struct Output(Sender<String>);

    impl Sink for Output {
        async fn write_lines(&self, lines: &str) -> io::Result<()> {
            lines.lines().try_for_each(|line| self.0.try_send(line.into())).map_err(io::Error::other)
        }
    }

    /// Has one line, and reports whether that is exempted from throttling.
    struct OneLine(Option<String>, Sender<bool>);

    impl LineSource for OneLine {
        async fn next(&mut self) -> io::Result<Option<Line>> {
            if self.0.is_none() {
                let _ = self.1.try_send(false);
            }
            Ok(self.0.take().map(Line::Text))
        }

        fn exempt_from_throttling(&mut self) {
            let _ = self.1.try_send(true);
        }
    }

    #[test]
    fn uploads_and_long_parts_are_exempt_from_throttling() {
        let long = base64::encode(&[0; PART_BYTES]);
        for (command, is_exempt) in [
            (Object::command("append").text("bytes", &long), true),
            (Object::command("upload").number("transfer", 1).text("bytes", &long), true),
            (Object::command("append").text("bytes", "AAAA").text("padding", &long), false),
            (Object::command("rooms").text("bytes", &long), false),
        ] {
            let (handle, _inbox) = Handle::new(EventBus::default());
            let (report, reported) = async_channel::bounded(1);
            let (output, _lines) = async_channel::unbounded();
            let input = OneLine(Some(command.line()), report);
            let face = run(&handle, handle.subscribe(), Some(input), Output(output), Carrier::Socket);
            let result = smol::block_on(future::or(reported.recv(), face.then(|_| future::pending())));
            assert_eq!(result, Ok(is_exempt));
        }
    }

    #[test]
    fn nothing_waits_for_a_slow_payload_but_the_end_of_the_input() {
        let bus = EventBus::default();
        let (handle, mut inbox) = Handle::new(bus.clone());
        let ((commands, input), (output, lines)) = (async_channel::unbounded(), async_channel::unbounded());
        let large =
            Large { size: 9, hash: [7; 32], media_type: String::new(), name: String::new(), key: None };
        let read =
            Object::command("read").text("room", "den").text("reference", &base64::encode(&large.encode()));
        commands.try_send(read.number("id", 1).line()).expect("room");
        commands.try_send(Object::command("reload").number("id", 2).line()).expect("room");
        drop(commands);
        let face = run(&handle, handle.subscribe(), Some(Input(input)), Output(output), Carrier::Socket);
        let node = async {
            let slow = inbox.requests.recv(false).await.expect("the read");
            let Queued::Internal(InternalRequest::LargePayload(PayloadCommand::Get(..), _, slow), _) = slow
            else {
                panic!("{slow:?} is not the read")
            };
            let Some(Queued::Command(later)) = inbox.requests.recv(false).await else {
                panic!("no next command")
            };
            later.answer.try_send(Ok(Answer::Done)).expect("it waits");
            assert_eq!(lines.recv().await.expect("an answer"), r#"{"event":"ok","cmd":"reload","id":2}"#);
            bus.emit(Event::Problem("meanwhile".into()));
            assert!(lines.recv().await.expect("an event").contains("meanwhile"));
            slow.try_send(Err(Refusal::NoPayload(9))).expect("it waits");
            let last = lines.recv().await.expect("an answer");
            assert!(last.starts_with(r#"{"event":"error","cmd":"read","id":1,"error":"no_body""#), "{last}");
        };
        smol::block_on(future::zip(face, node)).0.expect("it ends with its input");
    }
}
