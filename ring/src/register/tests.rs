//! Tests of the register: exhaustive model checking of small registers, random schedules of larger
//! ones, and scripted scenarios for individual rules.

mod forming;
mod laws;
mod proposing;
mod random;
mod reforming;
mod replacing;
mod search;
mod shared;
mod steady;
mod story;
mod value;
mod world;
