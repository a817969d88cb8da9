//! Tunes how the kernel pages in the program's code. `main` uses it on MIPS routers.

/// Turns read-ahead off for the program's code and constants.
///
/// A router that is short of memory drops single pages of the program, and reads them again from squashfs,
/// which has to decompress a whole block each time. Read-ahead also fetches the dropped pages around the
/// wanted one, at the cost of a block for each run of them. Without it, a page fault costs only one block. A
/// MIPS build is large enough for read-ahead to take most of the CPU.
pub(crate) fn read_on_demand() {
    // The linker defines these: the start of the program's image, and the end of its code.
    unsafe extern "C" {
        static __executable_start: u8;
        static etext: u8;
    }
    let start = &raw const __executable_start;
    let end = &raw const etext;
    // SAFETY: this advice changes no memory. The call reports an error because of the gap between two
    // segments, but the advice still takes effect.
    unsafe { libc::madvise(start.cast_mut().cast(), end.addr() - start.addr(), libc::MADV_RANDOM) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_code_is_read_without_read_ahead() {
        super::read_on_demand();
        let mappings = std::fs::read_to_string("/proc/self/smaps").expect("Linux");
        let code = mappings.lines().find(|line| line.starts_with("VmFlags:") && line.contains(" ex "));
        assert!(code.is_some_and(|flags| flags.contains(" rr ")), "{code:?}");
    }
}
