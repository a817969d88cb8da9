//! A network interface whose other end is a file: packets that the kernel sends there are read, and those that are
//! written have arrived.

use std::ffi::c_int;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::ioctl_fionbio;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use crate::wait::precede;
use crate::{Host, Lab};

/// `TUNSETIFF` of linux/if_tun.h.
const SET_INTERFACE: Opcode = opcode::write::<c_int>(b'T', 202);

/// `IFF_TUN` and `IFF_NO_PI`: bare IP packets.
const FLAGS: u16 = 0x0001 | 0x1000;

/// `struct ifreq` of linux/if.h.
#[repr(C)]
struct Request {
    name: [u8; 16],
    flags: u16,
    rest: [u8; 22],
}

/// An IP packet, as long as they get on Ethernet. Unit: bytes.
const PACKET: usize = 1500;

/// What lies between devices, which it knows by their numbers.
pub(crate) trait Medium: Send + 'static {
    fn take(&mut self, from: usize, packet: &[u8]);

    /// The next packet that is due, and where it arrives.
    fn give(&mut self) -> Option<(usize, Vec<u8>)>;

    /// Ends a turn. Returns how long to wait for a packet at most.
    fn rest(&mut self) -> Option<Duration>;
}

/// Gives a host such an interface, which is up.
pub(crate) fn open(lab: &Lab, host: &Host, name: &str) -> Result<File> {
    let device = host.on(|| create(name).context("this machine has no TUN devices"))?;
    lab.ip(host, &[&format!("link set {name} mtu {PACKET} txqueuelen 10000 up")])?;
    Ok(device)
}

/// Starts a thread that carries packets through a medium, until the host of a device is taken down.
pub(crate) fn carry<const N: usize>(devices: [File; N], mut medium: impl Medium) {
    std::thread::spawn(move || {
        // Without it delays are what the machine makes of them.
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1000));
        precede();
        let mut packet = [0; PACKET];
        loop {
            for (from, mut device) in devices.iter().enumerate() {
                loop {
                    match device.read(&mut packet) {
                        Ok(length) => medium.take(from, &packet[..length]),
                        Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                        Err(error) if error.kind() == ErrorKind::Interrupted => {}
                        Err(_) => return,
                    }
                }
                while let Some((to, packet)) = medium.give() {
                    // A packet that the kernel does not want is lost, as packets are.
                    let _ = (&devices[to]).write(&packet);
                }
            }
            let wait = medium.rest().and_then(|wait| Timespec::try_from(wait).ok());
            // A signal is as good a reason to look as a packet.
            let _ =
                poll(&mut devices.each_ref().map(|device| PollFd::new(device, PollFlags::IN)), wait.as_ref());
        }
    });
}

/// Makes such an interface in the network namespace of this thread. It ends with the file, which never blocks.
fn create(name: &str) -> Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    let mut request = Request { name: [0; 16], flags: FLAGS, rest: [0; 22] };
    request.name.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    // SAFETY: the kernel reads and writes one `struct ifreq`, which is as long as `Request` at the most.
    unsafe { ioctl(&file, Updater::<SET_INTERFACE, _>::new(&mut request))? };
    ioctl_fionbio(&file, true)?;
    Ok(file)
}
