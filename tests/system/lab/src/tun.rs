//! A network interface whose other end is a file: packets that the kernel sends there are read, and those that are
//! written have arrived.

use std::ffi::c_int;
use std::fs::File;
use std::io::Result;

use rustix::io::ioctl_fionbio;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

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

/// Makes such an interface in the network namespace of this thread. It ends with the file, which never blocks.
pub(crate) fn create(name: &str) -> Result<File> {
    let file = File::options().read(true).write(true).open("/dev/net/tun")?;
    let mut request = Request { name: [0; 16], flags: FLAGS, rest: [0; 22] };
    request.name.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    // SAFETY: the kernel reads and writes one `struct ifreq`, which is as long as `Request` at the most.
    unsafe { ioctl(&file, Updater::<SET_INTERFACE, _>::new(&mut request))? };
    ioctl_fionbio(&file, true)?;
    Ok(file)
}
