//! The table of the commands that frontends can give to a node.
//!
//! `row.rs` defines the methods that build a [`Row`], and `View::fill` the syntax of its templates. A row's
//! function gets the command's JSON fields as `f`.

use warren_engine::api::{ClientTask, Command, FileCommand, MailCommand, UploadDetails, Visit, limits};
use warren_model::{
    Content, Role,
    features::{self, LEAVES, MAIL, MAINLINE, PAIRING, PRIVATE, QR, ROOMS, TRANSFERS},
};
use warren_rooms::{AnswerMode, Earlier, limits::HISTORY_SHOWN};

use super::{
    inviting, leaves, revising, roster,
    row::{Row, command, operand, option, switch, variant_of},
    session::YES,
    usage::usage,
};
use crate::app::{
    cli::{Group, Spec, Times},
    frontend::{
        display::{self, View},
        json::{BadLine, Fields, Reading},
        text::messages_only_here,
    },
};

const PEER: Spec = operand("peer", "contact, nickname or peer ID").json_field("nick");
const TEXT: Spec = operand("text", "the message").json_field("text").times(Times::Many);
const ROOM: Spec = operand("room", "name of the room").json_field("room");
const OPTIONAL_ROOM: Spec = operand("room", "name of the room (default: the node's first one)")
    .json_field("room")
    .times(Times::Optional);
const ROOM_OPTION: Spec = option("room", "name", "room (default: the node's first one)").json_field("room");
const TRANSFER: Spec = operand("number", "").json_number_field("transfer");

/// Sends a message to a room. A line that is typed in a chat without a slash is this command, too.
pub(super) const SEND: Row = command("send", |f| {
    let mode = revising::send_mode(f)?;
    Ok(Command::Send { room: f.room()?, content: f.content()? }.in_mode(mode))
})
.takes(&[ROOM_OPTION, TEXT])
.shell(
    Group::Messages,
    "send",
    "Send a message to a room: the given words, or else each line of standard input that is not empty.",
)
.answer_template("sent to {@room}")
.chat_answer_template("")
.needs(ROOMS);

/// Joins a room. An invitation that is pasted into a chat is this command, too.
pub(super) const JOIN: Row = command("join", |f| f.join())
    .takes(&[YES, operand("room", "name of the room, or an invitation").json_field("room")])
    .shell(Group::Rooms, "join", "Join a room, by its name or by an invitation.")
    .answer_template("in {@room} now")
    .chat("join", "join a room and send to it")
    .chat_answer_template(
        "you are in the {@kind} room {room} now; what you type goes there|\
        you are in {room} now; what you type goes there",
    )
    .needs(ROOMS);

/// The arguments of `history`.
const HISTORY_ARGUMENTS: &[Spec] = &[
    option("count", "n", "how many messages, the latest ones (default: 50)")
        .json_number_field("limit")
        .in_chat(),
    option("subject", "pattern", "list the values of these subjects instead, as cellar/#")
        .json_field("subject")
        .in_chat(),
    OPTIONAL_ROOM,
];

/// Lists earlier messages in a chat. The terminal also uses this row to show the messages from before it joined.
pub(super) const HISTORY: Row = variant_of("history", |f| {
    let most = CHAT_HISTORY_MESSAGES;
    if f.number("limit")?.is_some_and(|count| count > most as u64) {
        let why = format!("a chat lists at most {most} messages; 'warren history --count' lists any number");
        return Err(BadLine::new("bad_value", why));
    }
    history(f, most)
})
.takes(HISTORY_ARGUMENTS)
.answer_lines(display::history)
.chat("history", "list what was said [--count N]")
.chat_answer_template("said before in {@room}:\n{@lines}|nothing was said in {@room} lately")
.needs(ROOMS);

/// Maximum number of messages that a chat lists. The node formats them at once, which takes about 2 kB each.
const CHAT_HISTORY_MESSAGES: usize = 5000;

/// All commands, in the order of the help.
pub(super) static TABLE: &[Row] = &[
    variant_of("status", |_| Ok(Command::Status))
        .shell(Group::Node, "overview", "Show all that status, rooms, peers and nat show, in this order."),
    command("status", |_| Ok(Command::Status))
        .answer_lines(display::status)
        .shell(Group::Node, "status", "Show what works, and what to do. It has the node's peer ID, addresses, rooms and counters.")
        .chat("status", "what works, and what to do"),
    command("whoami", |_| Ok(Command::WhoAmI))
        .answer_lines(display::addresses)
        .chat("whoami", "show your peer ID and addresses")
        .chat_answer_template("you are {nick} ({peerId})\n  {@lines}|you are {nick} ({peerId})"),
    command("whois", |f| Ok(Command::WhoIs(f.peer()?)))
        .takes(&[PEER])
        .shell(Group::Machines, "whois", "Show the peer ID and the nickname of a peer, also of a known one that is away.")
        .answer_template("{@peer}")
        .chat("whois", "show the whole peer ID of a name"),
    command("stats", |_| Ok(Command::Stats)),
    command("peers", |_| Ok(Command::Peers))
        .answer_lines(display::peers)
        .shell(Group::Node, "peers", "List the connected peers.")
        .answer_template("{@lines}|nobody is connected")
        .chat("peers", "list connected peers")
        .chat_answer_template("{@count} connected:\n  {@lines}|nobody is connected; /connect ADDR dials a peer"),
    command("rooms", |_| Ok(Command::Rooms))
        .answer_lines(display::rooms)
        .shell(Group::Rooms, "rooms", "List the rooms and their members.")
        .answer_template("{@lines}|in no room")
        .chat("rooms", "list rooms and members")
        .chat_answer_template("rooms:\n  {@lines}|you are in no room; /join ROOM enters one")
        .needs(ROOMS),
    variant_of("rooms", |_| Ok(Command::Rooms))
        .answer_lines(display::current_room)
        .chat("names", "list who is in the current room")
        .chat_answer_template("rooms:\n  {@lines}|you are in no room; /join ROOM enters one")
        .needs(ROOMS),
    JOIN,
    command("leave", |f| {
        let room = f.parsed("room")?;
        Ok(if f.flag("delete")? { Command::Forget(room) } else { Command::Leave(room) })
    })
        .takes(&[
            switch("delete", "also delete the room's history, its undelivered messages and its key").json_field("delete").in_chat(),
            YES,
            ROOM,
        ])
        .or_current_room()
        .shell(Group::Rooms, "leave", "Leave a room. The node keeps its history and its key, so that it can return.")
        .answer_lines(unshared_messages)
        .answer_template("left {room}, and {@lines}|left {room}")
        .chat("leave", "leave a room; --delete deletes its history")
        .chat_answer_template("you left {room}, and {@lines}|you left {room}")
        .needs(ROOMS),
    // `visit` enters a room only for as long as the client is connected.
    command("visit", |f| {
        let inviter = if MAINLINE.is_built { f.parsed_if_any("inviter")? } else { None };
        let sends_only = f.flag("sendOnly")?;
        let is_private_only = f.flag("privateOnly")?;
        let subject = if LEAVES.is_built { f.parsed_if_any("subject")? } else { None };
        let mutes_messages = f.flag("noMessages")?;
        let is_public = f.flag("public")?;
        Ok(Command::Visit(Visit { room: f.parsed("room")?, inviter, sends_only, mutes_messages, is_private_only, is_public, subject }))
    })
    .needs(ROOMS),
    SEND,
    variant_of("send", |f| Ok(Command::Send { room: f.room()?, content: Content::Action(f.text("text")?.into()) }))
        .takes(&[TEXT])
        .chat("me", "send an action")
        .needs(ROOMS),
    revising::REPLY,
    revising::EDIT,
    revising::DELETE,
    revising::TYPED_REPLY,
    revising::TYPED_EDIT,
    revising::TYPED_DELETE,
    super::outbox::OUTBOX.only_with(features::OUTBOX),
    super::outbox::UNSEND.only_with(features::OUTBOX),
    command("send_large", super::large::begin).only_with(features::HISTORY),
    command("append", super::large::append).only_with(features::HISTORY),
    command("read", super::large::read).only_with(features::HISTORY),
    command("attach", |f| {
        Ok(Command::ClientTask(ClientTask::Attach { room: f.room()?, path: f.path()?, is_original: f.flag("original")? }))
    })
        .takes(&[
            ROOM_OPTION,
            switch("original", "send it unchanged, with the location of a photo or video").json_field("original"),
            operand("file", "path of the file").json_field("path"),
        ])
        .shell(Group::Messages, "attach", "Send a file to all members of a room. A photo or video loses its location.")
        .answer_template("attached in {@room}")
        .chat("attach", "send a file to the room")
        .only_with(features::HISTORY),
    command("save", super::large::save)
        .takes(&[
            ROOM_OPTION,
            option("dir", "path", "where to save it (default: the current directory)").json_field("path"),
            operand("name", "its name, or the six digits that the history shows (default: the latest)")
                .json_field("name")
                .times(Times::Optional),
        ])
        .shell(Group::Messages, "save", "Save an attachment of a room. A name that is taken gets a number.")
        .answer_template("saved as {path}")
        .chat("save", "save an attachment")
        .only_with(features::HISTORY),
    command("download", super::large::download).needs(TRANSFERS).only_with(features::HISTORY),
    command("qr", |f| {
        let bad = || BadLine::new("bad_value", "'text' is too long for a QR code; pass it on as it is".into());
        Ok(Command::Qr(crate::app::frontend::qr::rows(f.text("text")?).ok_or_else(bad)?))
    })
    .only_with(QR),
    command("listen", |f| {
        let is_own_receiver = f.flag("keep")?;
        Ok(Command::Listen { own: f.flag("own")?, live: f.flag_if_any("live")?, is_own_receiver })
    })
        .takes(&[
            option("room", "name", "room whose messages to print; may be repeated (default: all that the node is in)")
                .times(Times::Many),
            switch("names", "print room and author even if the output is not a terminal"),
            switch("own", "print what other clients of this node send, too"),
        ])
        .shell(
            Group::Scripts,
            "listen",
            "Print received messages, one per line, until interrupted or the node ends. At a terminal with room and \
            author, otherwise the texts alone.",
        )
        .needs(ROOMS),
    command("history", |f| history(f, limits::HISTORY_SHOWN_MOST))
        .takes(HISTORY_ARGUMENTS)
        .answer_lines(display::history)
        .shell(Group::Messages, "history", "List what was said in a room lately, also while this node was away.")
        .needs(ROOMS),
    HISTORY,
    super::search::SEARCH,
    super::search::EXPORT,
    // `follow` streams a room's messages, from now on or from an earlier point.
    command("follow", |f| {
        let start = f.start()?.with_late_if(f.flag("late")?);
        let wants_retained = f.flag("last")?;
        let room = f.room()?;
        Ok(Command::Follow { room, start, wants_retained, joins_batches: f.flag("joined")?, filter: f.filter()? })
    })
    .needs(ROOMS),
    // `send_lines` sends several messages. `chained` sends nothing unless the client's previous batch was
    // sent completely, and `brief` asks for a count instead of the message IDs.
    command("send_lines", |f| {
        let mut mode = f.mode()?;
        mode.is_chained = f.flag("chained")?;
        mode.answer = if f.flag("brief")? { AnswerMode::Brief } else { AnswerMode::Full };
        Ok(Command::SendMessages { room: f.room()?, messages: f.lines()? }.in_mode(mode))
    })
    .needs(ROOMS),
    command("confirm_queued", |f| Ok(Command::ConfirmQueued(f.parsed("room")?))).needs(ROOMS),
    command("confirm", |f| {
        let lines = f.number("lines")?.map_or(1, |lines| lines.try_into().unwrap_or(u32::MAX));
        Ok(Command::Confirm { room: f.room()?, messages: lines })
    })
    .needs(ROOMS),
    command("invite", inviting::invite_in_role)
        .takes(const { if PRIVATE.is_built { &[roster::ROSTER_NAME_OPTION, inviting::ONCE_OPTION, inviting::VALID_FOR_OPTION, OPTIONAL_ROOM] } else { &[OPTIONAL_ROOM] } })
        .answer_lines(display::invitation)
        .chat("invite", const { if PRIVATE.is_built { "let others in; --as NAME, --once, --for TIME" } else { "print a line that lets others in" } })
        .chat_answer_template("whoever types or pastes this line into warren joins {@room}:\n{@lines}")
        .needs(ROOMS),
    variant_of("invite", |f| inviting::invite(f, Some(Role::Member)))
        .takes(const { if PRIVATE.is_built { &[roster::ROSTER_NAME_OPTION, inviting::ONCE_OPTION, inviting::VALID_FOR_OPTION, ROOM] } else { &[ROOM] } })
        .answer_lines(display::invitation)
        .chat("private", "make a private room, or invite to it")
        .chat_answer_template("whoever types or pastes this line into warren joins {@room}:\n{@lines}")
        .needs(ROOMS),
    command("pair", super::pairing::command).only_with(PAIRING),
    variant_of("pair", super::pairing::typed)
        .takes(&[operand("code", "").json_field("words").times(Times::Optional)])
        .answer_lines(super::pairing::lines)
        .chat("pair", "make a contact; --name, --allow, --room, --as")
        .only_with(PAIRING)
        .needs(ROOMS),
    command("revoke", |f| Ok(Command::Revoke { room: f.room()?, keepers: f.flag("keepers")? })).needs(ROOMS),
    inviting::REVOKE_IN_CHAT.needs(ROOMS),
    inviting::REVOKE_ONE.only_with(PRIVATE),
    roster::MEMBERS.only_with(PRIVATE),
    super::devices::DEVICES.only_with(const { if PAIRING.is_built { PAIRING } else { PRIVATE } }),
    super::devices::DEVICES_IN_CHAT.only_with(PRIVATE),
    super::devices::DRAIN.only_with(features::EXEC),
    super::devices::RELEASE.only_with(features::EXEC),
    roster::RENAME.only_with(PRIVATE),
    leaves::APPROVE.only_with(LEAVES),
    leaves::ROLLOUT.only_with(LEAVES),
    roster::RECOVERY_CODE.only_with(PRIVATE),
    roster::RECOVER.only_with(PRIVATE),
    command("remove", roster::remove)
        .takes(const {
            match (PRIVATE.is_built, ROOMS.is_built) {
                (true, _) => &[roster::ONLY_ROOM, roster::FORCE, leaves::KEEP_INVITATION, YES, roster::MEMBER],
                (false, true) => &[ROOM_OPTION, PEER],
                (false, false) => &[YES, PEER],
            }
        })
        .answer_lines(|view| if PRIVATE.is_built || PAIRING.is_built { roster::removal(view) } else { Vec::new() })
        .shell(Group::Rooms, "remove", "Shut a device or a person out of this node. It leaves the rooms that this node owns, which get new keys, and loses its contact, permissions and connections.")
        .answer_template(
            "{@lines}|removed {peerId}; the room has a new key; still members by the same invitation: {others}|\
            removed {peerId}; the room has a new key",
        )
        .chat("remove", "remove a member of a private room")
        .chat_answer_template(
            "{@lines}|removed {peerId}; the room has a new key. Still members by the same invitation: {others}|\
            removed {peerId}; the room has a new key",
        ),
    command("direct", |f| Ok(Command::Mail(MailCommand::Send(f.peer()?, f.text("text")?.into()))))
        .takes(&[
            option("wait", "seconds", "fail unless the peer or its mailbox has the message within this time"),
            PEER,
            TEXT,
        ])
        .shell(Group::Messages, "msg", "Send a message to one peer. The node keeps it until that peer has it.")
        .chat("msg", "write to one peer")
        .needs(MAIL),
    command("typing", typing).needs(MAIL),
    command("inbox", |f| Ok(Command::Mail(MailCommand::Inbox { peer: f.peer_if_any()?, peek: f.flag("peek")? })))
        .takes(&[operand("peer", "peer ID or nickname of the peer (default: all)").json_field("nick").times(Times::Optional)])
        .answer_lines(display::inbox)
        .shell(Group::Messages, "inbox", "List the messages from and to single peers. They count as read afterwards.")
        .answer_template("direct messages:\n{@lines}|direct messages: none")
        .chat("inbox", "list direct messages")
        .needs(MAIL),
    command("send_file", send_file)
        .takes(&[PEER, operand("file", "").json_field("path")])
        .chat("send", "offer a file or folder to one peer")
        .needs(TRANSFERS),
    variant_of("send_file", send_file)
        .takes(&[
            switch("copy", "give the node a copy, if it cannot read the file or the file will change"),
            option("name", "name", "the name that it gets at the peer (default for standard input: stdin)"),
            switch("no_wait", "do not wait"),
            PEER,
            operand("file", "path of a file, folder or pipe, or - for standard input").times(Times::Many),
        ])
        .shell(
            Group::Machines,
            "send-file",
            "Send files or folders to one peer. This command waits until they have arrived; if it is interrupted, a \
             service goes on with those that it has offered.",
        )
        .needs(TRANSFERS),
    command("send_copy", |f| {
        let details = f.upload_details()?;
        // With `has_more`, the size is not known yet, and `u64::MAX` is a placeholder.
        let size = match f.number("size")? {
            _ if details.has_more => u64::MAX,
            Some(size) => size,
            None => f.required_number("size")?,
        };
        let peer = f.peer()?;
        Ok(Command::File(FileCommand::SendCopy { size, peer, name: f.text("name")?.into() }, details))
    })
    .needs(TRANSFERS),
    command("upload", |f| {
        Ok(Command::File(FileCommand::Upload(f.required_number("transfer")?, f.bytes()?), f.upload_details()?))
    })
    .needs(TRANSFERS),
    command("files", |_| file(FileCommand::List))
        .takes(&[
            option("accept", "n", "accept the file with this number").json_number_field("transfer"),
            option("cancel", "n", "decline the file with this number, or end its transfer").json_number_field("transfer"),
        ])
        .answer_lines(display::transfers)
        .shell(Group::Machines, "files", "List or accept files. The list has those that are offered, sent and received.")
        .answer_template("{@lines}|no file was sent or offered lately")
        .chat("files", "list files with their numbers")
        .needs(TRANSFERS),
    command("accept_file", |f| file(FileCommand::Accept(f.required_number("transfer")?)))
        .takes(&[TRANSFER])
        .answer_lines(display::transfers)
        .chat("accept", "accept a file")
        .chat_answer_template("")
        .needs(TRANSFERS),
    command("cancel_file", |f| file(FileCommand::Cancel(f.required_number("transfer")?)))
        .takes(&[TRANSFER])
        .answer_lines(display::transfers)
        .chat("cancel", "decline a file, or end its transfer")
        .chat_answer_template("")
        .needs(TRANSFERS),
    super::contacts::CONTACTS.only_with(PAIRING),
    super::contacts::ALLOW.only_with(PAIRING),
    super::contacts::ALLOW_IN_CHAT.only_with(PAIRING),
    super::contacts::DISALLOW.only_with(PAIRING),
    super::forwards::LIST.only_with(features::FORWARD),
    super::forwards::SAVE.only_with(features::FORWARD),
    super::forwards::REMOVE.only_with(features::FORWARD),
    command("mute", |f| Ok(Command::Mute(f.peer()?)))
        .takes(&[switch("undo", "show them again"), PEER.times(Times::Optional)])
        .shell(
            Group::Messages,
            "mute",
            "Do not show the messages of a peer any more, also after a restart; without a peer, list those that are muted.",
        )
        .answer_template("muted {@peer}")
        .needs(ROOMS),
    variant_of("mute", |f| Ok(Command::Mute(f.peer()?)))
        .takes(&[PEER])
        .chat("mute", "hide what a peer says")
        .chat_answer_template("{@label} is muted: you do not see what it says; /unmute ends that")
        .needs(ROOMS),
    command("unmute", |f| Ok(Command::Unmute(f.peer()?)))
        .takes(&[PEER])
        .answer_template("no longer muted: {@peer}")
        .chat("unmute", "show it again")
        .chat_answer_template("{@label} is not muted any more; /history has what it said")
        .needs(ROOMS),
    command("muted", |_| Ok(Command::Muted))
        .answer_lines(display::muted)
        .answer_template("{@lines}|nobody is muted")
        .chat("muted", "list the muted peers")
        .chat_answer_template("muted:\n  {@lines}|nobody is muted; /mute PEER hides what a peer says")
        .needs(ROOMS),
    super::ping::PING.only_with(features::CONTROL),
    command("connect", |f| Ok(Command::Connect(f.parsed("addr")?)))
        .takes(&[operand("addr", "multiaddr of a peer").json_field("addr")])
        .shell(Group::Node, "connect", "Dial an address once.")
        .answer_template("dialling {addr}")
        .chat("connect", "dial a peer"),
    command("disconnect", disconnect)
        .takes(&[operand("peer", "contact, nickname or peer ID").json_field("peerId")])
        .shell(Group::Node, "disconnect", "Close all connections to a peer.")
        .answer_template("disconnected from {peerId}"),
    command("nick", |f| Ok(Command::Nick(f.parsed("nick")?)))
        .takes(&[operand("name", "the new nickname").json_field("nick")])
        .shell(Group::Node, "nick", "Change the nickname.")
        .answer_template("called {nick} now")
        .chat("nick", "change your nickname")
        .chat_answer_template("you are {nick} now"),
    command("nat", |_| Ok(Command::Nat))
        .answer_lines(display::nat)
        .shell(Group::Node, "nat", "Show the type of the node's NAT, and whether peers can dial the node."),
    command("mainline", |f| f.mainline())
        .takes(&[operand("state", "on or off (default: show which it is)").json_field("state").times(Times::Optional)])
        .shell(
            Group::Node,
            "mainline",
            "Turn BitTorrent's DHT on or off, in which nodes find each other without a server. The node remembers that.",
        )
        .answer_template("the mainline DHT is {state}")
        .chat("mainline", "turn BitTorrent's DHT on or off")
        .needs(MAINLINE),
    command("reload", |_| Ok(Command::Reload))
        .shell(Group::Node, "reload", "Read the configuration file again, as SIGHUP does.")
        .answer_template(
            "changed: {changed}\nonly a restart changes: {restart}|changed: {changed}|\
            nothing has changed\nonly a restart changes: {restart}|nothing has changed",
        ),
    // `/help` sends the harmless `whoami`, so that its output takes the same path as all other answers.
    variant_of("whoami", |_| Ok(Command::WhoAmI))
        .answer_lines(help)
        .chat("help h ?", "show this list")
        .chat_answer_template("commands:\n  {@lines}")
        .needs(ROOMS),
    command("check_stop", |_| Ok(Command::CheckStop)).only_with(features::CONTROL),
    command("quit", |_| Ok(Command::Quit))
        .takes(&[YES])
        .shell(Group::Node, "quit", "Stop the node.")
        .answer_template("the node ends")
        .chat("quit q exit", "end the chat, as Ctrl-D does")
        .chat_answer_template(""),
];

/// Says what `leave` has done with the messages that no other member has, if there are any.
fn unshared_messages(view: &View<'_>) -> Vec<String> {
    let phrase = |field: &str, verb: &str| {
        let count = view.answer.number(field)?;
        Some(format!("{verb} {}", messages_only_here(count as u64)))
    };
    Vec::from_iter(phrase("kept", "kept").or(phrase("dropped", "deleted")))
}

/// Builds `history`, for a page of at most `max_messages`.
fn history(fields: &Fields, max_messages: usize) -> Result<Command, BadLine> {
    let room = fields.room()?;
    let limit = fields.number("limit")?.unwrap_or(HISTORY_SHOWN as u64);
    let before = fields.number("before")?;
    let wanted = fields.earlier()?;
    // A retained message is the current value of its subject. A list of those is limited only by its size,
    // and not by their number.
    let max_messages = if matches!(wanted, Earlier::Retained(_)) { usize::MAX } else { max_messages };
    let limit = limit.min(max_messages as u64) as usize;
    Ok(Command::History { room, limit, before, wanted, page: fields.paging()? })
}

/// Builds `disconnect`, for a peer that is given by `peerId` or else by `nick`.
fn disconnect(fields: &Fields) -> Result<Command, BadLine> {
    if fields.optional("nick")?.is_some() && fields.optional("peerId")?.is_none() {
        return Ok(Command::DisconnectNamed(fields.peer()?));
    }
    Ok(Command::Disconnect(fields.parsed("peerId")?))
}

/// Builds `typing` for one peer, or for a room if only a room is named.
fn typing(fields: &Fields) -> Result<Command, BadLine> {
    if fields.optional("room")?.is_some() && fields.peer_if_any()?.is_none() {
        return Ok(Command::Typing(fields.parsed("room")?));
    }
    Ok(Command::Mail(MailCommand::Typing(fields.peer()?)))
}

fn send_file(fields: &Fields) -> Result<Command, BadLine> {
    file(FileCommand::Send { peer: fields.peer()?, path: fields.path()? })
}

fn file(command: FileCommand) -> Result<Command, BadLine> {
    Ok(Command::File(command, UploadDetails::default()))
}

/// The column at which descriptions begin in `/help`.
const HELP_DESCRIPTION_COLUMN: usize = 17;

/// Returns the lines of `/help`.
pub(super) fn help(_: &View<'_>) -> Vec<String> {
    let line = |usage: &str, brief: &str| format!("{usage:<0$} {brief}", HELP_DESCRIPTION_COLUMN - 1);
    let mut lines: Vec<String> = offered().map(|row| line(&usage(row, false), row.brief)).collect();
    lines.push(line("//text", "send text that begins with /"));
    lines
}

/// Returns the rows of the slash commands that this build has.
pub(super) fn offered() -> impl Iterator<Item = &'static Row> {
    TABLE.iter().filter(|row| !row.chat_names.is_empty() && row.missing_feature.is_none())
}
