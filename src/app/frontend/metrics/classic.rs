//! Converts metrics to the text format that Prometheus used before OpenMetrics, which most other programs
//! read.

/// Converts OpenMetrics to the older format. There the name of a counter in `# HELP` and `# TYPE` ends with
/// `_total`, like its samples, and there are no units and no `# EOF`.
pub(super) fn from_openmetrics(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len() + openmetrics.len() / 16);
    // A `# HELP` line is held back until the `# TYPE` line after it shows whether the metric is a counter.
    let mut help = None;
    for line in openmetrics.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ');
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
            if let Some((_, help)) = help.take() {
                text += &format!("# HELP {name}{suffix} {help}\n");
            }
            text += &format!("# TYPE {name}{suffix} {kind}\n");
        } else if !line.starts_with('#') {
            text += line;
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_have_the_names_of_their_samples() {
        let open = "# HELP a_bytes Some words.\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\na_bytes_total{x=\"# y\"} 1\n\
                    # HELP b More.\n# TYPE b gauge\nb 2\n# EOF\n";
        let classic = "# HELP a_bytes_total Some words.\n# TYPE a_bytes_total counter\na_bytes_total{x=\"# y\"} 1\n\
                       # HELP b More.\n# TYPE b gauge\nb 2\n";
        assert_eq!(from_openmetrics(open), classic);
    }
}
