//! What earlier releases have stored and shown, which every later release must keep.

mod erased;
mod outputs;
mod stored;
