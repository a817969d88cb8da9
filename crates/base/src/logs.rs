//! The logging macros that all of warren uses. They work like those of the crate `log`, but take less space in
//! the binary: see [`write()`].

use std::{fmt, panic::Location};

use log::{Level, Record};

/// Logs at a given level, with the caller's module as the target.
#[macro_export]
macro_rules! __log_at {
    ($level:expr, $($text:tt)+) => {
        if $crate::logs::is_enabled($level) {
            $crate::logs::write($level, &module_path!(), format_args!($($text)+))
        }
    };
}
#[macro_export]
macro_rules! __log_warn {
    ($($text:tt)+) => { $crate::logs::at!(::log::Level::Warn, $($text)+) };
}
#[macro_export]
macro_rules! __log_info {
    ($($text:tt)+) => { $crate::logs::at!(::log::Level::Info, $($text)+) };
}
#[macro_export]
macro_rules! __log_debug {
    ($($text:tt)+) => { $crate::logs::at!(::log::Level::Debug, $($text)+) };
}
#[macro_export]
macro_rules! __log_trace {
    ($($text:tt)+) => { $crate::logs::at!(::log::Level::Trace, $($text)+) };
}
pub use {
    __log_at as at, __log_debug as debug, __log_info as info, __log_trace as trace, __log_warn as warn,
};

pub fn is_enabled(level: Level) -> bool {
    level <= log::STATIC_MAX_LEVEL && level <= log::max_level()
}

/// Builds and logs a record. The macros of `log` would inline this code at each of several hundred call
/// sites.
#[track_caller]
pub fn write(level: Level, target: &&str, text: fmt::Arguments<'_>) {
    let mut record = Record::builder();
    let caller = Location::caller();
    record
        .level(level)
        .target(target)
        .module_path(Some(target))
        .file(Some(caller.file()))
        .line(Some(caller.line()));
    log::logger().log(&record.args(text).build());
}

/// The target of the lines about who may use this node, and who does.
pub const ACCESS: &str = "warren::access";

/// Logs a pairing, a change of permissions, a connection or a refusal.
pub fn access(text: fmt::Arguments<'_>) {
    write(Level::Info, &ACCESS, text);
}
