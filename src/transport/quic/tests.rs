mod bulk;
mod core;
mod hostile;
mod pair;
mod transport;
#[cfg(feature = "webtransport")]
mod webtransport;
