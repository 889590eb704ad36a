//! Modules in a running cluster: upload, activation, rollback, and modules that fail.

mod activate;
mod callers;
mod check;
mod checked;
mod compaction;
mod crash;
mod deadly;
mod divergence;
mod events;
mod faults;
mod foreign;
mod guests;
mod languages;
mod machines;
mod neighbours;
mod own_trouble;
mod quota;
mod refusals;
mod refused_machines;
mod replay;
mod restarts;
mod stand_ins;
mod stored;
mod voter_down;
mod wasi;
mod ways_back;
