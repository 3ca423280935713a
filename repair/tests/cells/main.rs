//! Compares rows of last-write-wins tables with an oracle that keeps every statement.

mod oracle;
mod schedules;
mod statements;
