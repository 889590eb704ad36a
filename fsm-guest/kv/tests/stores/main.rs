//! The store in the heap and the store in the map, in the same process.

mod client;
mod differential;
mod etcd;
mod hidden;
mod histories;
mod large;
mod room;
mod rules;
mod steps;
mod stored;
