//! The time zone of this machine, from the C library.

use std::{env, fs, mem, path::Path};

/// By how many seconds the local time is ahead of UTC, at a time in seconds since 1970.
pub(crate) fn offset(seconds: i64) -> i64 {
    // SAFETY: a `tm` of zeros is a valid one, and both pointers are to values that live as long as the call.
    unsafe {
        let mut local: libc::tm = mem::zeroed();
        match libc::localtime_r(&(seconds as _), &mut local).is_null() {
            true => 0,
            false => local.tm_gmtoff as i64,
        }
    }
}

/// OpenWrt writes its time zone into a file that only its own C library reads.
pub(crate) fn adopt_that_of_openwrt() {
    if env::var_os("TZ").is_none()
        && !Path::new("/etc/localtime").exists()
        && let Ok(zone) = fs::read_to_string("/etc/TZ")
    {
        // SAFETY: this runs before there is a second thread.
        unsafe { env::set_var("TZ", zone.trim()) };
    }
}
