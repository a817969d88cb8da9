//! Starts other programs. `std::process::Command` would do the same in 25 kB.

use std::{
    env,
    ffi::{CString, c_char, c_int, c_short},
    io,
    mem::MaybeUninit,
    os::{
        fd::{AsRawFd, BorrowedFd},
        unix::ffi::OsStrExt as _,
    },
    ptr,
};

use rustix::process::Pid;

/// Replaces this process, and returns if that fails. `variable`: one more `NAME=VALUE` for the environment.
pub(super) fn execute(program: &[u8], args: &[String], variable: Option<&str>) -> io::Error {
    let (args, environment) = (CStrings::of(args), CStrings::environment(variable));
    let Ok(program) = CString::new(program) else { return io::ErrorKind::InvalidInput.into() };
    // SAFETY: both lists end with a null pointer, and their strings live until the call returns.
    unsafe {
        libc::execvpe(program.as_ptr(), args.pointers.as_ptr().cast(), environment.pointers.as_ptr().cast())
    };
    io::Error::last_os_error()
}

/// See [`warren::face::ctl::Spawn`].
pub(super) fn spawn(command: &[String], variable: &str, files: [BorrowedFd<'_>; 2]) -> io::Result<Pid> {
    let (args, environment) = (CStrings::of(command), CStrings::environment(Some(variable)));
    let program = args.strings.first().ok_or(io::ErrorKind::InvalidInput)?;
    let mut space = (MaybeUninit::uninit(), MaybeUninit::uninit(), MaybeUninit::uninit());
    let (actions, attributes, signals) = (space.0.as_mut_ptr(), space.1.as_mut_ptr(), space.2.as_mut_ptr());
    let check = |code: c_int| if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) };
    let mut child = 0;
    // SAFETY: each of the three structures is initialised before it is used, and not used after it is destroyed. Both lists end
    // with a null pointer, and their strings live until the call returns.
    unsafe {
        check(libc::posix_spawnattr_init(attributes))?;
        check(libc::posix_spawn_file_actions_init(actions))?;
        // Rust ignores SIGPIPE, and a child would inherit that. These calls fail only for invalid arguments.
        libc::sigemptyset(signals);
        libc::sigaddset(signals, libc::SIGPIPE);
        libc::posix_spawnattr_setsigdefault(attributes, signals);
        libc::posix_spawnattr_setflags(
            attributes,
            (libc::POSIX_SPAWN_SETPGROUP | libc::POSIX_SPAWN_SETSIGDEF) as c_short,
        );
        let (args, environment) = (args.pointers.as_ptr(), environment.pointers.as_ptr());
        let result = check(libc::posix_spawn_file_actions_adddup2(actions, files[0].as_raw_fd(), 0))
            .and(check(libc::posix_spawn_file_actions_adddup2(actions, files[1].as_raw_fd(), 1)))
            .and_then(|()| {
                check(libc::posix_spawnp(
                    &mut child,
                    program.as_ptr(),
                    actions,
                    attributes,
                    args,
                    environment,
                ))
            });
        libc::posix_spawn_file_actions_destroy(actions);
        libc::posix_spawnattr_destroy(attributes);
        result?;
    }
    Pid::from_raw(child).ok_or(io::ErrorKind::NotFound.into())
}

fn bytes_of(text: &str) -> Vec<u8> {
    crate::os_text::decode(text).into_os_string().into_encoded_bytes()
}

/// A list of strings as C wants it.
struct CStrings {
    strings: Vec<CString>,
    /// To each of them, and a null pointer.
    pointers: Vec<*mut c_char>,
}

impl CStrings {
    fn of(args: &[String]) -> Self {
        Self::new(&mut args.iter().map(|arg| bytes_of(arg)))
    }

    /// That of this process, with `variable` in place of one of the same name.
    fn environment(variable: Option<&str>) -> Self {
        let replaced = variable.and_then(|variable| variable.split('=').next());
        let kept = env::vars_os().filter(|(name, _)| replaced.is_none_or(|replaced| name != replaced));
        let kept = kept.map(|(name, value)| [name.as_bytes(), b"=", value.as_bytes()].concat());
        Self::new(&mut kept.chain(variable.map(bytes_of)))
    }

    /// Arguments and variables come from C strings, so none has a zero.
    fn new(all: &mut dyn Iterator<Item = Vec<u8>>) -> Self {
        let strings: Vec<CString> = all.filter_map(|bytes| CString::new(bytes).ok()).collect();
        let pointers = strings.iter().map(|text| text.as_ptr().cast_mut()).chain([ptr::null_mut()]).collect();
        CStrings { strings, pointers }
    }
}
