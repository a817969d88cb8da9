//! A sensor publishes the load of this machine, and a display that starts later shows it.
//!
//! Both nodes are in this process. On two machines, leave out `loopback`, and pass the invitation on as text.

use std::{fs, time::Duration};

use smol::{Timer, future};
use warren::{Invitation, Result, Room, Start, Warren};

fn main() -> Result<()> {
    smol::block_on(async {
        let sensor = Warren::builder().nick("sensor").loopback().spawn().await?;
        let room = sensor.create_private("home").await?;
        // Members keep a retained value for those that come later.
        room.publish_retained("pc/kernel", fs::read_to_string("/proc/sys/kernel/osrelease")?.trim()).await?;
        future::or(measure(&room), display(room.invite().await?)).await?;
        sensor.shutdown().await
    })
}

async fn measure(room: &Room) -> Result<()> {
    loop {
        let loads = fs::read_to_string("/proc/loadavg")?;
        // This waits while no other member is there.
        room.publish("pc/load", loads.split(' ').next().unwrap_or_default()).await?;
        Timer::after(Duration::from_millis(200)).await;
    }
}

/// Shows values until it has seen the kernel's version and three loads.
async fn display(invitation: Invitation) -> Result<()> {
    let node = Warren::builder().nick("display").loopback().spawn().await?;
    let mut values = node.join(invitation).await?.subscribe_from("pc/#", Start::Retained).await?;
    let (mut has_kernel, mut loads) = (false, 0);
    while (!has_kernel || loads < 3)
        && let Some(next) = values.next().await
    {
        // The next value makes up for one that is lost.
        let Ok(value) = next else { continue };
        println!("{} says {} = {}", value.nick(), value.subject(), value.text().escape_debug());
        has_kernel |= value.subject() == "pc/kernel";
        loads += usize::from(value.subject() == "pc/load");
    }
    node.shutdown().await
}
