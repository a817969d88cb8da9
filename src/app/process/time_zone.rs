//! Gets the time zone of this machine from the C library, so that the terminal can show local times.

use std::{env, fs, mem, path::Path};

/// Returns by how many seconds local time is ahead of UTC, at a time given in seconds since 1970.
pub(crate) fn offset(seconds: i64) -> i64 {
    // SAFETY: a zeroed `tm` is valid, and both pointers are to values that live as long as the call.
    unsafe {
        let mut local: libc::tm = mem::zeroed();
        if libc::localtime_r(&(seconds as _), &mut local).is_null() { 0 } else { local.tm_gmtoff as i64 }
    }
}

/// Sets `TZ` from `/etc/TZ`, unless a time zone is configured otherwise. OpenWrt writes its time zone into
/// that file, which only its own C library reads.
pub(crate) fn load_from_openwrt() {
    if env::var_os("TZ").is_none()
        && !Path::new("/etc/localtime").exists()
        && let Ok(zone) = fs::read_to_string("/etc/TZ")
    {
        // SAFETY: this runs before there is a second thread.
        unsafe { env::set_var("TZ", zone.trim()) };
    }
}
