//! Finds a short list of faults with which a scenario still fails.

/// Leaves out ever smaller groups of faults, as long as `still_fails` says so of the rest.
pub(crate) fn shrink(mut faults: Vec<usize>, mut still_fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let mut group = faults.len().div_ceil(2);
    while group > 0 {
        let mut start = 0;
        while start < faults.len() {
            let mut rest = faults.clone();
            rest.drain(start..faults.len().min(start + group));
            if still_fails(&rest) {
                faults = rest;
            } else {
                start += group;
            }
        }
        group /= 2;
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_faults_that_are_needed_remain() {
        for needed in [&[][..], &[0], &[3, 4], &[1, 6, 10]] {
            let still_fails = |faults: &[usize]| needed.iter().all(|fault| faults.contains(fault));
            assert_eq!(shrink((0..11).collect(), still_fails), needed);
        }
    }
}
