//! Prepares the web pages in `OUT_DIR`: with the feature `web` the files of the node's page, and with `member-page`
//! the file `peer.html`.

use std::{env, io, path::Path, process::Command};

const PAGE: &str = "src/app/frontend/web/page";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let Some(folder) = env::var_os("OUT_DIR") else { return fail("cargo has not set OUT_DIR") };
    #[cfg(feature = "web")]
    if let Err(why) = minifying::write_page(folder.as_ref()) {
        fail(&format!("cannot minify the node's page: {why}"));
    }
    if cfg!(feature = "member-page")
        && let Err(why) = build_member_page(folder.as_ref())
    {
        fail(&why);
        fail(
            "cannot build the page for browsers, which needs python3 and npm; \
             leave out the feature member-page to get a warren without that page",
        );
    }
}

fn fail(why: &str) {
    for line in why.lines().filter(|line| !line.is_empty()) {
        println!("cargo::error={line}");
    }
}

fn build_member_page(folder: &Path) -> Result<(), String> {
    for source in ["browser/build", "browser/package-lock.json", "browser/src", PAGE] {
        println!("cargo::rerun-if-changed={source}");
    }
    match Command::new("python3").arg("browser/build").arg(folder).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy_owned(output.stderr)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Err("'python3' is missing; install Python 3".into()),
        Err(e) => Err(format!("cannot run 'python3': {e}")),
    }
}

/// Makes the node's page small enough for a router's flash.
#[cfg(feature = "web")]
mod minifying {
    use std::{error::Error, fs, path::Path};

    use oxc_allocator::Allocator;
    use oxc_codegen::{Codegen, CodegenOptions};
    use oxc_mangler::Mangler;
    use oxc_parser::Parser;
    use oxc_span::SourceType;

    use super::PAGE;

    pub(super) fn write_page(folder: &Path) -> Result<(), Box<dyn Error>> {
        println!("cargo::rerun-if-changed={PAGE}");
        for entry in fs::read_dir(PAGE)? {
            let entry = entry?;
            let path = entry.path();
            let source = || fs::read_to_string(&path);
            let text = match path.extension().and_then(|extension| extension.to_str()) {
                // An editor may keep hidden files there.
                _ if entry.file_name().as_encoded_bytes().starts_with(b".") => continue,
                Some("js") => script(&source()?).map_err(|why| format!("{}: {why}", path.display()))?,
                Some("css") => styles(&source()?),
                Some("html") => bare_lines(&source()?, ["<!--", "-->"], "\n"),
                _ => continue,
            };
            fs::write(folder.join(entry.file_name()), text)?;
        }
        Ok(())
    }

    /// Leaves out comments and spaces, and shortens the names that the module does not export.
    fn script(source: &str) -> Result<String, String> {
        let allocator = Allocator::default();
        let parsed = Parser::new(&allocator, source, SourceType::mjs()).parse();
        if let Some(error) = parsed.diagnostics.first() {
            return Err(error.to_string());
        }
        let names = Mangler::new().build(&parsed.program).scoping;
        let printer = Codegen::new().with_options(CodegenOptions::minify()).with_scoping(Some(names));
        Ok(printer.build(&parsed.program).code)
    }

    /// Leaves out comments, and the spaces around punctuation. No string in the styles may have such spaces.
    fn styles(source: &str) -> String {
        let mut text = bare_lines(source, ["/*", "*/"], " ");
        for (long, short) in [("; ", ";"), (" { ", "{"), (": ", ":"), (";}", "}")] {
            text = text.replace(long, short);
        }
        text
    }

    /// Leaves out comments, indentation and empty lines, and joins the lines by `separator`.
    fn bare_lines(source: &str, [open, close]: [&str; 2], separator: &str) -> String {
        let mut text = String::new();
        let mut rest = source;
        while let Some((before, comment)) = rest.split_once(open) {
            text += before;
            rest = comment.split_once(close).map_or("", |(_, after)| after);
        }
        text += rest;
        Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty())).join(separator)
    }
}
