//! The proleptic Gregorian calendar, by H. Hinnant's "chrono-Compatible Low-Level Date Algorithms".
//!
//! Internally, years begin in March, so that a leap day is the last day of its year. From there, the lengths
//! 31, 30, 31, 30, 31 repeat: five months have 153 days.

/// The days from 1 March of the year 0 to 1 January 1970.
const EPOCH_DAYS: i64 = 719_468;

/// The days of an era of 400 years.
const ERA_DAYS: i64 = 146_097;

/// Converts days since 1970 to `(year, month, day)`.
pub fn date(days: i64) -> (i64, i64, i64) {
    let era = (days + EPOCH_DAYS).div_euclid(ERA_DAYS);
    let day = (days + EPOCH_DAYS).rem_euclid(ERA_DAYS);
    // The year within the era. The three quotients take out the leap days: one in 4 years (1,460 days), none
    // in 100 years (36,524 days), but one on the era's last day.
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = (month + 2) % 12 + 1;
    (era * 400 + year + i64::from(month <= 2), month, day)
}

/// The inverse of [`date`].
pub fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let months = (month + 9) % 12;
    let years = year - i64::from(month <= 2);
    let leap_days = years.div_euclid(4) - years.div_euclid(100) + years.div_euclid(400);
    years * 365 + leap_days + (months * 153 + 2) / 5 + day - 1 - EPOCH_DAYS
}

#[cfg(test)]
mod tests {
    #[test]
    fn days_have_dates() {
        for (days, date) in
            [(-1, (1969, 12, 31)), (59, (1970, 3, 1)), (11_016, (2000, 2, 29)), (47_541, (2100, 3, 1))]
        {
            assert_eq!(super::date(days), date);
            assert_eq!(super::days_since_1970(date.0, date.1, date.2), days);
        }
    }
}
