//! Tests of the image, of a cluster of containers under faults, and of `hack/compose.yml`. They
//! need a Docker engine.
//!
//! Names of containers, networks, volumes and images begin with `rkv-test-` and the process id of
//! the test. If a test was killed, find them with `docker ps -a`, `docker network ls`, `docker
//! volume ls` and `docker image ls`, each with `| grep rkv-test-`.

mod compose;
mod containers;
mod engine;
mod faults;
mod image;
mod members;
mod scripts;
