//! Reports the address of a crash. The build script `cross/build` compiles every panic into one illegal
//! instruction, because panic messages and their formatting would be a tenth of the binary. The signal
//! handler prints the address of the instruction, and the command `cross/elf.py where` finds its function.

use std::{mem, ptr};

use libc::{SA_RESETHAND, SA_SIGINFO, SIGILL, SIGTRAP, c_int, c_void, siginfo_t};

/// The signals that an illegal instruction can raise, depending on the processor.
const SIGNALS: [c_int; 2] = [SIGILL, SIGTRAP];

/// The message for a crash that is caused by the date: see [`is_past_2038`].
const PAST_2038: &[u8] =
    b"warren: the date is after 2038-01-19, which this 32-bit build cannot read; set the clock\n";

/// Installs a handler that prints the address of an illegal instruction. The signal then ends the process as
/// usual.
pub(crate) fn install_handler() {
    for signal in SIGNALS {
        // SAFETY: a zeroed sigaction is valid, and `report` has the signature that SA_SIGINFO requires.
        unsafe {
            let mut action: libc::sigaction = mem::zeroed();
            action.sa_sigaction = report as extern "C" fn(c_int, *mut siginfo_t, *mut c_void) as usize;
            action.sa_flags = SA_SIGINFO | SA_RESETHAND;
            libc::sigaction(signal, &action, ptr::null_mut());
        }
    }
}

/// Writes a line to standard error with system calls only, since the interrupted code may have left anything
/// half done.
extern "C" fn report(signal: c_int, info: *mut siginfo_t, _: *mut c_void) {
    // SAFETY: the kernel passes a valid siginfo_t, which has an address unless a process sent the signal.
    let address = unsafe {
        let info = &*info;
        (info.si_code > 0).then(|| info.si_addr() as usize)
    };
    if is_past_2038() {
        let _ = rustix::io::write(rustix::stdio::stderr(), PAST_2038);
    } else if let Some(address) = address {
        let mut digits = [0; 2 * size_of::<usize>()];
        let words: [&[u8]; 6] = [
            b"warren: a bug in warren ",
            concat!(env!("CARGO_PKG_VERSION"), " for ").as_bytes(),
            std::env::consts::ARCH.as_bytes(),
            b" ended it at 0x",
            hex(address, &mut digits),
            b"; please report this line, and where you got the program\n",
        ];
        for part in words {
            let _ = rustix::io::write(rustix::stdio::stderr(), part);
        }
    }
    // SAFETY: raise may be called in a handler. SA_RESETHAND has restored the default action, which is taken
    // when this handler returns.
    unsafe {
        libc::raise(signal);
    }
}

/// Whether the time no longer fits into 32 bits of seconds, in which case `clock_gettime` of a 32-bit musl
/// fails. Rust's standard library makes the same call, and panics if it fails.
fn is_past_2038() -> bool {
    // SAFETY: a zeroed timespec is valid, and clock_gettime may be called in a handler.
    unsafe { libc::clock_gettime(libc::CLOCK_REALTIME, &mut mem::zeroed()) != 0 }
}

/// Formats `number` in hexadecimal into `digits`, and returns the part without leading zeros.
fn hex(number: usize, digits: &mut [u8; 2 * size_of::<usize>()]) -> &[u8] {
    let mut first = digits.len();
    let mut rest = number;
    loop {
        first -= 1;
        digits[first] = b"0123456789abcdef"[rest % 16];
        rest /= 16;
        if rest == 0 {
            return &digits[first..];
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{os::unix::process::ExitStatusExt, process::Command};

    use super::*;

    #[test]
    fn numbers_have_the_digits_they_need() {
        for number in [0, 1, 15, 16, 0x1234_abcd, usize::MAX] {
            assert_eq!(hex(number, &mut [0; _]), format!("{number:x}").as_bytes());
        }
    }

    /// Does what a panic does in a static binary, at a known address.
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64", target_arch = "arm"))]
    #[test]
    #[ignore = "run by a_panic_reports_its_address"]
    fn child_that_panics() {
        install_handler();
        eprintln!("{:x}", panic as extern "C" fn() as usize);
        panic();
    }

    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64", target_arch = "arm"))]
    #[unsafe(naked)]
    extern "C" fn panic() {
        #[cfg(target_arch = "x86_64")]
        core::arch::naked_asm!("ud2");
        #[cfg(target_arch = "aarch64")]
        core::arch::naked_asm!("brk #1");
        #[cfg(target_arch = "arm")]
        core::arch::naked_asm!("udf #0");
    }

    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64", target_arch = "arm"))]
    #[test]
    fn a_panic_reports_its_address() {
        let child = Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", "app::process::crash::tests::child_that_panics", "--ignored", "--nocapture"])
            .output()
            .expect("starts");
        let output = String::from_utf8_lossy(&child.stderr);
        let (address, rest) = output.split_once('\n').expect("the address");
        assert!(rest.contains(&format!(" ended it at 0x{address}; please report")), "{output}");
        assert!(SIGNALS.map(Some).contains(&child.status.signal()), "{}", child.status);
    }
}
