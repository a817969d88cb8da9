//! Drives the built program as people and other programs do, and keeps the house tidy.

#[cfg(feature = "terminal")]
mod access;
#[cfg(feature = "control")]
mod acknowledged;
#[cfg(feature = "default")]
mod answers;
#[cfg(feature = "default")]
mod attaching;
#[cfg(feature = "default")]
mod attachments;
#[cfg(feature = "autonat")]
mod autonat;
#[cfg(feature = "default")]
mod backup;
#[cfg(feature = "default")]
mod batches;
#[cfg(feature = "default")]
mod bodies;
#[cfg(feature = "default")]
mod browsers;
#[cfg(feature = "default")]
mod calm;
mod chat;
#[cfg(feature = "default")]
mod checking;
#[cfg(feature = "default")]
mod choosing;
#[cfg(feature = "default")]
mod clocks;
#[cfg(feature = "default")]
mod cluster;
#[cfg(feature = "control")]
mod commands;
#[cfg(feature = "default")]
mod contacts;
#[cfg(feature = "control")]
mod control;
#[cfg(feature = "control")]
mod cursors;
mod dead_link;
mod debian;
mod discovery;
#[cfg(feature = "default")]
mod dns_names;
mod docs;
#[cfg(feature = "default")]
mod editing;
#[cfg(feature = "default")]
mod exec;
#[cfg(feature = "default")]
mod exit_codes;
#[cfg(feature = "default")]
mod fallbacks;
#[cfg(feature = "default")]
mod faults;
#[cfg(feature = "default")]
mod founding;
mod history;
mod home;
mod hostile;
mod id;
#[cfg(feature = "default")]
mod interrupted;
mod layers;
#[cfg(feature = "default")]
mod leaves;
mod life;
mod lines;
mod links;
#[cfg(all(feature = "mail", feature = "autonat", feature = "control"))]
mod lobby;
mod mail;
#[cfg(all(feature = "mainline", feature = "metrics"))]
mod mainline;
mod many_clients;
#[cfg(feature = "metrics")]
mod metrics;
#[cfg(all(feature = "mqtt", feature = "private"))]
mod mqtt;
#[cfg(feature = "terminal")]
mod muting;
#[cfg(all(feature = "control", feature = "metrics", feature = "relay-server"))]
mod named;
#[cfg(feature = "terminal")]
mod names;
mod net;
#[cfg(feature = "default")]
mod outbox;
mod output;
#[cfg(feature = "default")]
mod pairing;
#[cfg(feature = "default")]
mod pasting;
#[cfg(feature = "default")]
mod people;
#[cfg(feature = "default")]
mod ping;
#[cfg(feature = "private")]
mod private;
mod private_only;
#[cfg(feature = "default")]
mod pty;
#[cfg(feature = "control")]
mod pubsub;
#[cfg(feature = "default")]
mod queue;
#[cfg(feature = "quic")]
mod quic;
mod reboot;
mod relaying;
#[cfg(feature = "default")]
mod remembering;
#[cfg(feature = "default")]
mod rendezvous;
mod repl;
#[cfg(feature = "default")]
mod retained;
mod rpcs;
#[cfg(feature = "default")]
mod saved;
#[cfg(feature = "default")]
mod search;
#[cfg(feature = "default")]
mod secrets;
#[cfg(feature = "default")]
mod service;
#[cfg(feature = "default")]
mod spellings;
#[cfg(feature = "default")]
mod store;
mod strangers;
#[cfg(feature = "autonat")]
mod streams;
#[cfg(feature = "default")]
mod subjects;
#[cfg(feature = "default")]
mod subnets;
mod tidy;
#[cfg(all(feature = "autonat", feature = "control", feature = "private", feature = "transfers"))]
mod transfers;
#[cfg(feature = "default")]
mod tunnels;
#[cfg(feature = "autonat")]
mod unread;
#[cfg(feature = "default")]
mod unsent;
#[cfg(feature = "default")]
mod up;
#[cfg(feature = "default")]
mod urls;
mod usage;
#[cfg(all(feature = "control", feature = "history"))]
mod values;
#[cfg(feature = "default")]
mod versions;
#[cfg(feature = "web")]
mod web;
