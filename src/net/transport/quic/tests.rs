mod bulk;
mod core;
mod hostile;
mod pair;
mod transport;
#[cfg(feature = "web")]
mod webtransport;
