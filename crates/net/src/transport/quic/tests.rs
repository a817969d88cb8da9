mod bulk;
mod core;
mod hostile;
mod pair;
mod silence;
mod transport;
#[cfg(feature = "web")]
mod webtransport;
