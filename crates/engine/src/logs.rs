//! The program's logger, which writes to standard error.
//!
//! Each record becomes exactly one line: control characters are escaped, and secrets such as invitations are
//! hidden. The logging macros are re-exported from `warren_base::logs`.

use std::{
    env, fmt, io,
    os::fd::AsFd,
    sync::{
        PoisonError, RwLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use async_channel::Sender;
use env_logger::{Builder, Logger};
use log::{Level, LevelFilter, Log, Metadata, Record};
use warren_base::spelling::unprintable;
pub use warren_base::{calendar::date, logs::*};
use warren_model::{error_stream, redaction::hide_secrets};

/// Log level and format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogConfig {
    /// 0 warnings, 1 info, 2 debug, 3 trace; `RUST_LOG` takes precedence.
    pub verbosity: u8,
    /// The format of a line.
    pub format: Format,
}

/// The format of a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// `[INFO  warren_engine::node] text`.
    #[default]
    Full,
    /// `2026-11-21T22:43:14.123Z [INFO  warren_engine::node] text`, for a file.
    Timed,
    /// `info: text`, for syslog and logread, which add the time and the program.
    Plain,
    /// `<6>text`: the level as in sd-daemon(3), which the journal reads and removes.
    Journal,
}

impl Format {
    /// Returns [`Self::Journal`] if standard error is connected to the journal, and [`Self::Full`] otherwise.
    pub fn usual() -> Self {
        let is_journal = || {
            let stat = rustix::fs::fstat(io::stderr().as_fd()).ok()?;
            Some(env::var("JOURNAL_STREAM").ok()? == format!("{}:{}", stat.st_dev, stat.st_ino))
        };
        if is_journal().unwrap_or(false) { Format::Journal } else { Format::Full }
    }

    /// Formats a record as one line, including the newline.
    fn line(self, level: Level, target: &str, text: &str, now: SystemTime) -> String {
        let mut line = match self {
            Format::Full => format!("[{level:<5} {target}] "),
            Format::Timed => format!("{} [{level:<5} {target}] ", utc(now)),
            Format::Plain => format!("{}: ", level.as_str().to_ascii_lowercase()),
            Format::Journal => format!("<{}>", priority(level)),
        };
        let text = if target == PAGE { text.into() } else { hide_secrets(text) };
        for c in text.chars() {
            if unprintable(c) {
                line.extend(c.escape_default());
            } else {
                line.push(c);
            }
        }
        line.push('\n');
        line
    }
}

/// The logger of this process, which [`set`] can replace, and the format of its lines.
struct Current(RwLock<Option<(Logger, Format)>>);

static CURRENT: Current = Current(RwLock::new(None));

/// The channel that receives log lines instead of standard error, if any.
static REDIRECTED: RwLock<Option<Sender<String>>> = RwLock::new(None);

/// Number of lines dropped since the last line that was accepted for standard error.
static DROPPED: AtomicUsize = AtomicUsize::new(0);

/// A guard that ends the redirection of log lines when it is dropped.
pub struct Redirected(());

/// Redirects log lines to a channel, if standard error is a terminal. While the channel is full, lines go to
/// standard error as usual.
pub fn redirect(lines: Sender<String>) -> Option<Redirected> {
    if !rustix::termios::isatty(io::stderr()) {
        return None;
    }
    *REDIRECTED.write().unwrap_or_else(PoisonError::into_inner) = Some(lines);
    Some(Redirected(()))
}

impl Drop for Redirected {
    fn drop(&mut self) {
        *REDIRECTED.write().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// Whether the lines of [`access`] are shown without `-v`.
static SHOWS_ACCESS: AtomicBool = AtomicBool::new(false);

/// The target of the only lines that may have a secret.
const PAGE: &str = "warren::page";

/// Logs the URL of the node's page with its token, since the log is where the node's owner gets that URL.
pub fn page_url(text: fmt::Arguments<'_>) {
    write(Level::Warn, &PAGE, text);
}

/// Shows the lines of [`access`] without `-v`, from the next call of [`set`] on.
pub fn show_access() {
    SHOWS_ACCESS.store(true, Ordering::Relaxed);
}

/// Installs the logger, or replaces it.
pub fn set(config: LogConfig) {
    let level = match config.verbosity {
        0 => LevelFilter::Warn,
        1 => LevelFilter::Info,
        2 => LevelFilter::Debug,
        _ => LevelFilter::Trace,
    };
    let filter = env::var("RUST_LOG").unwrap_or_default();
    let mut builder = Builder::new();
    if SHOWS_ACCESS.load(Ordering::Relaxed) {
        builder.filter_module(ACCESS, LevelFilter::Info);
    }
    let logger = builder.filter_level(level).parse_filters(&filter).build();
    log::set_max_level(logger.filter());
    *CURRENT.0.write().unwrap_or_else(PoisonError::into_inner) = Some((logger, config.format));
    // This fails from the second call on, when `CURRENT` is installed already.
    let is_first = log::set_logger(&CURRENT).is_ok();
    if is_first && let Some(target) = omitted_target(&filter) {
        warn!("RUST_LOG names '{target}', whose lines this build leaves out; --features libp2p-log has them");
    }
}

/// Returns the first target in a filter whose log lines this build leaves out.
fn omitted_target(filter: &str) -> Option<&str> {
    let targets = filter.split(',').map(|rule| rule.split('=').next().unwrap_or_default().trim());
    if cfg!(feature = "libp2p-log") { None } else { targets.into_iter().find(|target| is_of_libp2p(target)) }
}

fn is_of_libp2p(target: &str) -> bool {
    ["libp2p", "multistream_select", "quinn"].iter().any(|name| target.starts_with(name))
}

/// Whether a record may be shown. Other libraries dump what they carry at the levels debug and trace, as tungstenite
/// does with the page's commands.
fn is_permitted(record: &Record<'_>) -> bool {
    record.level() <= Level::Info || record.target().starts_with("warren") || is_of_libp2p(record.target())
}

impl Current {
    fn with(&self, act: impl FnOnce(&Logger, Format)) {
        if let Some((logger, format)) = self.0.read().unwrap_or_else(PoisonError::into_inner).as_ref() {
            act(logger, *format);
        }
    }
}

impl Log for Current {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let mut is_enabled = false;
        self.with(|logger, _| is_enabled = logger.enabled(metadata));
        is_enabled
    }

    fn log(&self, record: &Record<'_>) {
        self.with(|logger, format| {
            if !logger.matches(record) || !is_permitted(record) {
                return;
            }
            let now = SystemTime::now();
            let mut line = format.line(record.level(), record.target(), &record.args().to_string(), now);
            let redirected = REDIRECTED.read().unwrap_or_else(PoisonError::into_inner);
            if redirected.as_ref().is_some_and(|lines| lines.try_send(line.trim_end().to_owned()).is_ok()) {
                return;
            }
            let dropped = DROPPED.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                let text = format!("{dropped} lines were dropped while the log was blocked");
                line = format.line(Level::Warn, module_path!(), &text, now) + &line;
            }
            if !error_stream::write_error(line) {
                DROPPED.fetch_add(dropped + 1, Ordering::Relaxed);
            }
        });
    }

    fn flush(&self) {
        error_stream::flush_errors();
    }
}

/// Returns the syslog(3) priority of a level.
fn priority(level: Level) -> u8 {
    match level {
        Level::Error => 3,
        Level::Warn => 4,
        Level::Info => 6,
        Level::Debug | Level::Trace => 7,
    }
}

/// Formats a time as RFC 3339 with milliseconds.
fn utc(now: SystemTime) -> String {
    // A clock before 1970 counts as 1970.
    let since = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let days = since.as_secs() / 86_400;
    let second = since.as_secs() % 86_400;
    let (year, month, day) = date(days.cast_signed());
    let hour = second / 3600;
    let minute = second / 60 % 60;
    let second = second % 60;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z", since.subsec_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(seconds * 1000 + 7)
    }

    #[test]
    fn a_line_is_one_line_whatever_it_quotes() {
        let text = "it says 'a\n<0>b\u{1b}[2J'";
        let line = |format: Format| format.line(Level::Warn, "warren_engine::node", text, at(0));
        assert_eq!(line(Format::Full), "[WARN  warren_engine::node] it says 'a\\n<0>b\\u{1b}[2J'\n");
        assert_eq!(line(Format::Plain), "warn: it says 'a\\n<0>b\\u{1b}[2J'\n");
        assert_eq!(line(Format::Journal), "<4>it says 'a\\n<0>b\\u{1b}[2J'\n");
        assert!(line(Format::Timed).starts_with("1970-01-01T00:00:00.007Z [WARN  warren_engine::node] it"));
    }

    #[test]
    fn a_filter_for_lines_that_are_left_out_is_noticed() {
        let named = |filter| if cfg!(feature = "libp2p-log") { None } else { Some(filter) };
        assert_eq!(
            omitted_target("warren=debug,libp2p_swarm::handler=trace"),
            named("libp2p_swarm::handler")
        );
        assert_eq!(omitted_target("libp2p"), named("libp2p"));
        assert_eq!(omitted_target("info,warren::libp2p=debug"), None);
    }

    #[test]
    fn times_match_the_calendar() {
        // By `date -u -d @N`.
        for (seconds, text) in [
            (951_782_399, "2000-02-28T23:59:59.007Z"),
            (951_782_400, "2000-02-29T00:00:00.007Z"),
            (951_868_800, "2000-03-01T00:00:00.007Z"),
            (1_709_164_800, "2024-02-29T00:00:00.007Z"),
            (1_735_689_599, "2024-12-31T23:59:59.007Z"),
            (4_107_542_400, "2100-03-01T00:00:00.007Z"),
        ] {
            assert_eq!(utc(at(seconds)), text);
        }
    }
}
