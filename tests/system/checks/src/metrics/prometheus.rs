//! A Prometheus of our own, on loopback, with the committed configuration at another pace. It ends with its handle.

use std::fmt::Write as _;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use warren_lab::Scratch;
use warren_lab::http::get;
use warren_lab::running::Running;
use warren_lab::wait::until;

use super::{PATIENCE, free_port};

pub(crate) struct Prometheus {
    child: Running,
    port: u16,
}

/// A rule, as Prometheus has read it.
#[derive(serde::Deserialize)]
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) query: String,
    /// `ok`, `err` or `unknown`.
    pub(super) health: String,
}

impl Prometheus {
    /// Scrapes these ports once a second. Returns when it answers.
    pub(super) fn start(cluster: &Path, scraped: &[u16], scratch: &Scratch) -> Result<Self> {
        let mut config = std::fs::read_to_string(cluster.join("prometheus.yml"))?;
        let targets: Vec<String> = scraped.iter().map(|port| format!("\"127.0.0.1:{port}\"")).collect();
        let rules = cluster.join("alerts.yml").display().to_string();
        for (committed, ours) in [
            ("scrape_interval: 15s", "scrape_interval: 1s"),
            ("evaluation_interval: 15s", "evaluation_interval: 1s"),
            ("[\"127.0.0.1:9464\"]", &format!("[{}]", targets.join(", "))),
            ("- alerts.yml", &format!("- {rules}")),
        ] {
            ensure!(config.matches(committed).count() == 1, "prometheus.yml has no '{committed}'");
            config = config.replace(committed, ours);
        }
        Self::with(&config, scratch)
    }

    /// The same with any configuration.
    pub(crate) fn with(config: &str, scratch: &Scratch) -> Result<Self> {
        let file = scratch.path("prometheus.yml");
        std::fs::write(&file, config)?;
        let port = free_port()?;
        let log = scratch.path("prometheus.log");
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", scratch.path("tsdb").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--log.level=warn")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            .spawn()
            .map(Running)
            .context("cannot start prometheus (Debian has it in the package prometheus)")?;
        let mut prometheus = Prometheus { child, port };
        until("Prometheus is ready", PATIENCE, || {
            if let Some(status) = prometheus.child.0.try_wait()? {
                bail!(
                    "Prometheus ended with {status}: {}",
                    std::fs::read_to_string(&log).unwrap_or_default()
                );
            }
            Ok(get(port, "/-/ready").is_ok())
        })?;
        Ok(prometheus)
    }

    /// Whether a query finds a number; one that is not a number is none.
    pub(super) fn has_data(&self, query: &str) -> Result<bool> {
        let samples = self.query(query)?;
        Ok(samples.iter().any(|value| !value.is_nan()))
    }

    /// The one number that a query finds, if it does.
    pub(crate) fn value(&self, query: &str) -> Result<Option<f64>> {
        Ok(self.query(query)?.first().copied())
    }

    /// The rules that it evaluates.
    pub(super) fn rules(&self) -> Result<Vec<Rule>> {
        let answer = self.api("/api/v1/rules")?;
        let groups = answer["groups"].as_array().context("no groups of rules")?;
        let rules = groups.iter().flat_map(|group| group["rules"].as_array().into_iter().flatten());
        rules.map(|rule| Ok(serde_json::from_value(rule.clone())?)).collect()
    }

    fn query(&self, query: &str) -> Result<Vec<f64>> {
        let mut path = String::from("/api/v1/query?query=");
        for byte in query.bytes() {
            match byte.is_ascii_alphanumeric() {
                true => path.push(byte.into()),
                false => write!(path, "%{byte:02X}")?,
            }
        }
        let answer = self.api(&path).with_context(|| format!("the query {query}"))?;
        let result = answer["result"].as_array().context("no result")?;
        let number = |sample: &Value| sample["value"][1].as_str()?.parse().ok();
        Ok(result.iter().filter_map(number).collect())
    }

    fn api(&self, path: &str) -> Result<Value> {
        let mut answer: Value = serde_json::from_str(&get(self.port, path)?)?;
        ensure!(answer["status"] == "success", "Prometheus answers {answer}");
        Ok(answer["data"].take())
    }
}

/// Has Debian's tool look at a file; `check metrics` reads it from its input.
pub(super) fn promtool(words: &[&str], file: &Path) -> Result<()> {
    let mut command = Command::new("promtool");
    command.args(words);
    match words.last() {
        Some(&"metrics") => command.stdin(File::open(file)?),
        _ => command.arg(file),
    };
    let output =
        command.output().context("cannot start promtool (Debian has it in the package prometheus)")?;
    let said = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "promtool {}: {}", words.join(" "), String::from_utf8_lossy(&said));
    Ok(())
}
