//! A chat in a private room. The first node creates the room and prints an invitation, with which others join:
//!
//! ```sh
//! cargo run --example chat -- ada
//! cargo run --example chat -- bob 'warren:chat?p&a=...'
//! ```
//!
//! With `--loopback`, a node listens on this machine only. The program joins with `warren run --room INVITATION`.

use std::{env, io};

use futures::{AsyncBufReadExt, StreamExt, io::BufReader};
use smol::{Unblock, future};
use warren::{Event, Result, Room, Warren};

fn main() -> Result<()> {
    let (flags, words): (Vec<String>, Vec<String>) = env::args().skip(1).partition(|arg| arg == "--loopback");
    let mut builder = Warren::builder().nick(words.first().map_or("somebody", String::as_str));
    if !flags.is_empty() {
        builder = builder.loopback();
    }
    smol::block_on(async {
        let node = builder.spawn().await?;
        let room = match words.get(1) {
            Some(invitation) => node.join(invitation).await?,
            None => {
                let room = node.create_private("chat").await?;
                println!("others join with: {}", room.invite().await?);
                room
            }
        };
        // It ends with the input, at Ctrl-D.
        future::or(future::or(show_members(&node), show_messages(&node, &room)), say_lines(&room)).await?;
        node.shutdown().await
    })
}

async fn say_lines(room: &Room) -> Result<()> {
    let mut lines = BufReader::new(Unblock::new(io::stdin())).lines();
    while let Some(line) = lines.next().await {
        if let Err(error) = room.say(line?).await {
            eprintln!("! {error}");
        }
    }
    Ok(())
}

async fn show_messages(node: &Warren, room: &Room) -> Result<()> {
    let mut chat = room.chat().await?;
    while let Some(next) = chat.next().await {
        match next {
            Ok(message) if message.author() == node.id() => {}
            Ok(message) => println!("{}: {}", message.nick(), message.text().escape_debug()),
            Err(gap) => eprintln!("! {gap}"),
        }
    }
    Ok(())
}

async fn show_members(node: &Warren) -> Result<()> {
    let mut events = node.events();
    while let Some(event) = events.next().await {
        match event {
            Event::MemberJoined { member, .. } => println!("* {} is here", member.id()),
            Event::MemberLeft { member, .. } => println!("* {} has left", member.id()),
            Event::Warning { text, .. } => eprintln!("! {text}"),
            _ => {}
        }
    }
    Ok(())
}
