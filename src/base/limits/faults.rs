//! Limits of the list of standing faults.

use std::time::Duration;

/// Faults of one kind that are listed: more than there are rooms. Further ones, as of many damaged files, are only logged.
pub(crate) const FAULTS_OF_KIND: usize = 2 * super::ROOMS;

/// How long a fault that shows only now and then stands after it last did: long enough for an alert to fire and be read.
pub(crate) const FAULT_LAPSE: Duration = Duration::from_secs(60 * 60);

/// The least time between two looks at the faults that no event announces, unless a client asks. No timer is set for it, so
/// that an idle node stays asleep.
pub(crate) const FAULT_REVIEW: Duration = Duration::from_secs(5);

/// How long a host that the user named is down before that is a fault. Its restart needs nobody.
pub(crate) const FAULT_HOST_DOWN: Duration = Duration::from_secs(60);
