//! Implements `warren send`, which gives the node one chat message at a time, and waits for no receiver.

use warren_model::{Room, error_stream::print_error};

use super::{
    CtlError,
    client::ControlClient,
    input::InputLines,
    is_terminal,
    job::Job,
    outcome::{self, Outcome, Unstored},
    print_json, unless_closed,
};
use crate::app::frontend::{commands::AnswerContext, json::Object};

/// Sends the given words, or else each non-empty line of standard input.
pub(super) fn run(job: &Job<'_>) -> Result<(), CtlError> {
    let room: Option<Room> = job.words("room").pop().map(Room::read).transpose()?;
    let mut client = job.node.connect()?;
    // A node that hangs is reported now, and not only when the input has a line.
    client.check_release()?;
    let mut sender = Sender { job, client, room, unstored: Unstored::default() };
    if job.has("text") {
        sender.send(&job.words("text").join(" ")).map_err(|(outcome, error)| outcome.explain(error))?;
    } else {
        sender.send_standard_input()?;
    }
    sender.unstored.check()
}

/// The state of one invocation of `warren send`.
struct Sender<'a> {
    job: &'a Job<'a>,
    client: ControlClient,
    room: Option<Room>,
    unstored: Unstored,
}

impl Sender<'_> {
    /// Sends the lines up to the first that fails, and then reports which were not sent.
    fn send_standard_input(&mut self) -> Result<(), CtlError> {
        // The lines are chat texts instead of data, and are not escaped.
        let mut lines = InputLines::new(false, false)?;
        let mut last_sent_line = 0;
        let error = loop {
            let (line, text) = match lines.next() {
                None => return Ok(()),
                Some(Ok(next)) => next,
                Some(Err(error)) => break error,
            };
            match self.send(&String::from_utf8_lossy(text)) {
                Ok(()) => last_sent_line = line,
                Err((Outcome::Unsent, CtlError::Refused(refusal))) => {
                    break CtlError::Line { line, why: refusal.why };
                }
                Err((Outcome::Unsent, error)) => break error,
                Err((_, error)) => {
                    let unknown = outcome::unknown_lines(line, line);
                    if lines.has_ended() {
                        return Err(outcome::undelivered(format!("{error}; {unknown}")));
                    }
                    print_error(&unknown);
                    last_sent_line = line;
                    break error;
                }
            }
        };
        self.unstored.check().unwrap_or_else(|e| print_error(&e.to_string()));
        print_error(&outcome::unsent_after(last_sent_line));
        Err(error)
    }

    /// Sends one message, and prints the answer. A message that is not stored counts as sent.
    fn send(&mut self, text: &str) -> Result<(), (Outcome, CtlError)> {
        let command = Object::command("send").maybe("room", self.room.as_ref()).text("text", text);
        let answer = self.client.ask(&command);
        // After a success, only the output can fail, which leaves the caller in doubt.
        let outcome =
            answer.as_ref().err().map_or(Outcome::Unknown, |error| Outcome::of(error, &self.client));
        let result = match answer {
            answer if self.job.is_json => print_json(answer),
            Ok(_) if is_terminal() => self.job.show(&AnswerContext::bare(self.job.row), answer),
            answer => answer.map(drop),
        };
        match unless_closed(result) {
            Ok(()) => {}
            Err(error) if outcome == Outcome::Unstored => self.unstored.add(1, error.to_string()),
            Err(error) => return Err((outcome, error)),
        }
        Ok(())
    }
}
