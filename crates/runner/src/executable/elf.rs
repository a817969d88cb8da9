//! Reads the architecture, the loader and the libraries of an ELF file. Architectures are spelled as in
//! `crates/engine/src/boards/architectures.rs`.

use std::fs::File;

use object::{
    Endianness, ReadCache,
    elf::{self, FileHeader32, FileHeader64},
    read::elf::{FileHeader, ProgramHeader, SectionHeader},
};
use warren_base::files::os_text;

use super::Executable;
use crate::wire::path_of;

// From the "Addenda to the ABI for the Arm Architecture", section "Build attributes".
const TAG_CPU_ARCH: u64 = 6;
const CPU_ARCH_V7: u64 = 10;
/// The attributes with a text that may precede [`TAG_CPU_ARCH`]: two names of the processor, and the ABI's version.
const TEXT_TAGS: [u64; 3] = [4, 5, 67];

type Data<'a> = &'a ReadCache<&'a File>;

/// Returns `None` if the file is not in the ELF format.
pub(super) fn read(file: &File) -> Option<Executable> {
    let data = &ReadCache::new(file);
    let Ok(header) = FileHeader32::<Endianness>::parse(data) else {
        return describe(FileHeader64::<Endianness>::parse(data).ok()?, data);
    };
    let mut executable = describe(header, data)?;
    if executable.architecture == Some("arm") && arm_version(header, data) >= Some(CPU_ARCH_V7) {
        executable.architecture = Some("armv7");
    }
    Some(executable)
}

fn describe<Header: FileHeader>(header: &Header, data: Data<'_>) -> Option<Executable> {
    let endian = header.endian().ok()?;
    let architecture = match (header.e_machine(endian), header.is_type_64(), header.is_little_endian()) {
        (elf::EM_X86_64, true, _) => Some("x86_64"),
        (elf::EM_386, ..) => Some("i686"),
        (elf::EM_AARCH64, true, true) => Some("aarch64"),
        (elf::EM_ARM, _, true) => Some("arm"),
        (elf::EM_MIPS, false, false) => Some("mips"),
        (elf::EM_MIPS, false, true) => Some("mipsel"),
        (elf::EM_MIPS, true, false) => Some("mips64"),
        (elf::EM_MIPS, true, true) => Some("mips64el"),
        (elf::EM_RISCV, true, _) => Some("riscv64gc"),
        _ => None,
    };
    let segments = header.program_headers(endian, data).ok()?;
    let loader = segments.iter().find_map(|segment| segment.interpreter(endian, data).ok()?);
    let mut executable = Executable {
        architecture,
        loader: loader.map(|path| String::from_utf8_lossy(path).into()),
        machine: u32::from(header.e_machine(endian).0) << 1 | u32::from(header.is_type_64()),
        ..Executable::default()
    };
    let table = header.sections(endian, data).and_then(|sections| sections.dynamic_table(endian, data));
    let Ok(table) = table else { return Some(executable) };
    for entry in &table {
        let text = || os_text::encode(path_of(table.string(entry).unwrap_or_default()));
        match entry.tag {
            elf::DT_NEEDED => executable.needed.push(text()),
            elf::DT_RPATH => executable.rpath = text(),
            elf::DT_RUNPATH => executable.runpath = text(),
            _ => {}
        }
    }
    Some(executable)
}

/// Returns the version of the ARM architecture that a program was built for. The header does not tell ARMv7 from
/// the ARMv6 of the first Raspberry Pi.
fn arm_version(header: &FileHeader32<Endianness>, data: Data<'_>) -> Option<u64> {
    let endian = header.endian().ok()?;
    let sections = header.section_headers(endian, data).ok()?;
    let section = sections.iter().find(|section| section.sh_type(endian) == elf::SHT_ARM_ATTRIBUTES)?;
    let mut vendors = section.attributes(endian, data).ok()?.subsections().ok()?.map_while(Result::ok);
    let public = vendors.find(|subsection| subsection.vendor() == b"aeabi")?;
    let mut attributes = public.subsubsections().next().ok()??.attributes();
    loop {
        match attributes.read_tag().ok()?? {
            TAG_CPU_ARCH => return attributes.read_integer().ok(),
            tag if TEXT_TAGS.contains(&tag) => _ = attributes.read_string().ok()?,
            _ => _ = attributes.read_integer().ok()?,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use warren_base::testing::TestDir;

    use super::*;

    /// Builds a 32-bit little-endian ELF file whose only section has the ARM attributes for this version.
    fn arm_program(version: u8) -> Vec<u8> {
        let words = |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
        let attributes = [b"A\x16\0\0\0aeabi\0\x01\x0c\0\0\0\x057-A\0\x06", &[version][..]].concat();
        let header = words(&[0x0028_0002, 1, 0, 0, 52, 0, 52, 40 << 16, 1]);
        let section = words(&[0, 0x7000_0003, 0, 0, 92, attributes.len() as u32, 0, 0, 1, 0]);
        [&b"\x7fELF\x01\x01\x01\0\0\0\0\0\0\0\0\0"[..], &header, &section, &attributes].concat()
    }

    fn examine(bytes: &[u8]) -> Option<Executable> {
        let dir = TestDir::new();
        fs::write(dir.0.join("program"), bytes).expect("written");
        Executable::read(&File::open(dir.0.join("program")).expect("opens")).ok()
    }

    #[test]
    fn armv7_is_told_from_armv6() {
        assert_eq!(examine(&arm_program(10)).and_then(|program| program.architecture), Some("armv7"));
        assert_eq!(examine(&arm_program(6)).and_then(|program| program.architecture), Some("arm"));
    }

    #[test]
    fn a_truncated_program_does_not_panic() {
        let program = arm_program(10);
        for length in 0..program.len() {
            assert_ne!(examine(&program[..length]).and_then(|program| program.architecture), Some("armv7"));
        }
    }

    #[test]
    fn a_script_runs_anywhere_and_a_text_nowhere() {
        let script = Executable { loader: Some("/bin/sh".into()), ..Executable::default() };
        assert_eq!(examine(b"#! /bin/sh -e\ntrue\n"), Some(script));
        assert_eq!(examine(b"true\n"), None);
    }
}
