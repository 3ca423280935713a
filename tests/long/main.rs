//! The tests on real processes that `make test-long` runs. They run for a fixed time, load large
//! data, or need more than the program and the Python driver.

mod anti_entropy;
mod backup;
mod cart;
mod change_sinks;
mod changes;
mod chaos;
mod conditional_faults;
mod console;
mod containers;
mod copy;
mod counter_kills;
mod cqlsh;
mod ddl;
mod driver_logins;
mod durability;
mod examples;
mod expansion;
mod failure;
mod fuzz;
mod growth;
mod guarantees;
mod import;
mod install;
mod langchain;
mod line_editing;
mod logged;
mod memory_limits;
mod monitoring;
mod operations;
mod overload;
mod pipelined;
#[cfg(test)]
mod power_disk;
mod python_install;
mod readme;
mod reads;
mod restarts;
mod scans;
mod security_manual;
mod size;
mod soak;
mod staleness;
mod timing;
mod upgrade;
mod writers;
