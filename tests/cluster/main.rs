//! Clusters whose nodes join, leave, crash, restart, are upgraded or lose their disks.

mod addresses;
mod clocks;
mod crash;
mod damage;
mod data_dirs;
mod full_disk;
mod interrupted;
mod invitations;
mod join;
mod leadership;
mod learners;
mod names;
mod partition;
mod quorum;
mod removal;
mod restart;
mod rolling;
mod rotation;
mod secure;
mod set_back;
mod shutdown;
mod snapshots;
mod start;
mod upgrades;
mod wiped;
