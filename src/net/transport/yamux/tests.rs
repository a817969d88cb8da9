mod core;
mod interop;
