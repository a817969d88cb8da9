//! What the node does for the commands about large values.

use async_channel::Sender;

use super::{Node, reply};
use crate::{
    api::current::{Answer, BodyCommand, Refusal},
    model::Content,
};

impl Node {
    pub(super) fn on_body_command(
        &mut self,
        command: BodyCommand,
        client: u32,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        match command {
            BodyCommand::Get(room, large) => reply(&answer, self.bodies.get(&room, large.id())),
            BodyCommand::Hold(room, body, _) => reply(&answer, self.bodies.hold(room, body)),
            // Another client has made the room a private one in the meantime.
            BodyCommand::Send(room, body, _) if self.rooms.is_private(&room) && !body.is_encrypted() => {
                reply(&answer, Err(Refusal::NotInRoom(room)));
            }
            BodyCommand::Send(room, _, data) => self.in_rooms(|rooms, cx| {
                rooms.send_message(Some(room), Content::Data(data), (client, answer), cx)
            }),
        }
        self.rooms.take_references();
    }
}
