//! Reads what a program needs of a machine: its architecture, its loader and its shared libraries.

mod elf;

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use warren_base::files;

/// The number of bytes at the start of a script in which Linux looks for the interpreter.
const SHEBANG_BYTES: usize = 256;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Executable {
    /// The tag of the boards that can run the program. `None` for a script, or for an unknown processor.
    pub architecture: Option<&'static str>,
    /// The path of the dynamic loader, or of a script's interpreter.
    pub(crate) loader: Option<String>,
    /// The processor and the word size, which a program and its libraries have in common.
    pub machine: u32,
    /// The names of the shared libraries.
    pub needed: Vec<String>,
    /// The search paths `DT_RPATH` and `DT_RUNPATH` of ld.so(8).
    pub rpath: String,
    pub runpath: String,
}

impl Executable {
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::read(&files::open(path)?)
    }

    /// Examines a file. Fails if it is neither an ELF program nor a script.
    pub fn read(file: &File) -> io::Result<Self> {
        let mut start = [0; SHEBANG_BYTES];
        let length = file.read_at(&mut start, 0)?;
        if let Some(line) = start[..length].strip_prefix(b"#!") {
            let loader =
                String::from_utf8_lossy(line).trim_start().split([' ', '\t', '\n']).next().map(String::from);
            return Ok(Executable { loader, ..Executable::default() });
        }
        elf::read(file).ok_or_else(|| {
            io::Error::other("it is neither a program for Linux nor a script that begins with #!")
        })
    }
}
