//! An echo service over streams, for the members of a private room, and a client of it.
//!
//! Both nodes are in this process. On two machines, leave out `loopback`, and pass the invitation and the server's ID on
//! as text.

use smol::{future, io};
use warren::{Invitation, Listener, PeerId, Result, Warren};

fn main() -> Result<()> {
    smol::block_on(async {
        let server = Warren::builder().loopback().spawn().await?;
        let room = server.create_private("lab").await?;
        let listener = server.listen("echo", &room).await?;
        future::or(serve(listener), call(room.invite().await?, server.id())).await?;
        server.shutdown().await
    })
}

async fn serve(listener: Listener) -> Result<()> {
    loop {
        let stream = listener.accept().await?;
        println!("{} calls", stream.peer());
        let echo = async move {
            if let Err(error) = io::copy(&stream, &stream).await {
                eprintln!("{error}");
            }
        };
        smol::spawn(echo).detach();
    }
}

async fn call(invitation: Invitation, server: PeerId) -> Result<()> {
    let client = Warren::builder().loopback().spawn().await?;
    client.join(invitation).await?;
    let mut stream = client.connect(server, "echo").await?;
    stream.write_all(b"hello").await?;
    stream.finish()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    println!("the echo is {answer}");
    client.shutdown().await
}
