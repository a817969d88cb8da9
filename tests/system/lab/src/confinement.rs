//! What the rules of a container or a phone forbid to its programs: seccomp(2).

use std::io::{Error, Result};
use std::os::unix::process::CommandExt;
use std::process::Command;

use libc::{c_int, c_ulong, sock_filter, sock_fprog};

/// The offset of the system call's number in `struct seccomp_data`.
const NUMBER: u32 = 0;

/// The offset of the lower half of its first argument.
const FIRST_ARGUMENT: u32 = if cfg!(target_endian = "little") { 16 } else { 20 };

/// The program that `command` starts can open no netlink socket: EPERM, as Docker's rules have it. The command must be
/// the program itself, since `ip` needs netlink.
pub fn forbid_netlink(command: &mut Command) {
    let [load, is_equal, end] =
        [libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, libc::BPF_JMP | libc::BPF_JEQ, libc::BPF_RET];
    let step = |code: u32, k: u32, jf: u8| sock_filter { code: code as u16, jt: 0, jf, k };
    let rules = [
        step(load, NUMBER, 0),
        step(is_equal, libc::SYS_socket as u32, 3),
        step(load, FIRST_ARGUMENT, 0),
        step(is_equal, libc::AF_NETLINK as u32, 1),
        step(end, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32, 0),
        step(end, libc::SECCOMP_RET_ALLOW, 0),
    ];
    // SAFETY: between fork and exec, this only makes system calls.
    unsafe { command.pre_exec(move || confine(&rules)) };
}

fn confine(rules: &[sock_filter]) -> Result<()> {
    // The kernel only reads them.
    let program = sock_fprog { len: rules.len() as u16, filter: rules.as_ptr().cast_mut() };
    let zero: c_ulong = 0;
    // SAFETY: `program` and the rules that it points to outlive the call.
    let results: [c_int; 2] = unsafe {
        [
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1 as c_ulong, zero, zero, zero),
            libc::prctl(
                libc::PR_SET_SECCOMP,
                libc::SECCOMP_MODE_FILTER as c_ulong,
                &raw const program,
                zero,
                zero,
            ),
        ]
    };
    if results == [0, 0] { Ok(()) } else { Err(Error::last_os_error()) }
}
