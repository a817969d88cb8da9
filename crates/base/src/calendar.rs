//! The Gregorian calendar, for the dates in logs and certificates.

/// Converts days since 1970 to a Gregorian `(year, month, day)`. Internally, years begin in March, so that a
/// leap day is the last day of its year. This is Howard Hinnant's algorithm `civil_from_days`.
pub fn date(days: u64) -> (u64, u64, u64) {
    const ERA: u64 = 146_097; // days of 400 years
    let days = days + 719_468; // from the first of March of the year 0
    let era = days / ERA;
    let day = days % ERA;
    // The year within the era. The three quotients take out the leap days: one in 4 years (1,460 days), none
    // in 100 years (36,524 days), but one on the era's last day.
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    // Month 0 is March. From there, the lengths 31, 30, 31, 30, 31 repeat: five months have 153 days.
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = (month + 2) % 12 + 1;
    (era * 400 + year + u64::from(month <= 2), month, day)
}
