//! A cluster for tests that only need a leader and a follower.

use crate::client::Client;
use crate::cluster::Cluster;

/// Election timeouts so long that only a stall of the whole test host causes an election.
const FLAGS: [&str; 4] = [
    "--election-timeout-min-ms",
    "10000",
    "--election-timeout-max-ms",
    "12000",
];

/// Three voters whose leader does not change.
#[derive(Debug)]
pub struct SteadyCluster {
    cluster: Cluster,
    leader: u64,
    follower: u64,
}

impl SteadyCluster {
    /// Starts the nodes and waits until they serve.
    pub async fn start() -> Self {
        let mut cluster = Cluster::start_electing(3, &FLAGS).await;
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        Self {
            cluster,
            leader,
            follower,
        }
    }

    /// A client of the leader.
    pub fn leader(&self) -> Client {
        self.cluster.client(self.leader)
    }

    /// A client of a follower.
    pub fn follower(&self) -> Client {
        self.cluster.client(self.follower)
    }

    /// Clients of the leader and of a follower.
    pub fn roles(&self) -> [Client; 2] {
        [self.leader(), self.follower()]
    }

    /// The ids of the leader and of a follower.
    pub fn role_ids(&self) -> [u64; 2] {
        [self.leader, self.follower]
    }

    /// The nodes.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}

/// Defines the test `cases`, which calls these functions in order with one [`SteadyCluster`]. Starting a cluster takes
/// longer than most cases. Each case must use keys of its own, and leave the members as they are.
#[macro_export]
macro_rules! on_one_cluster {
    ($($case:ident),+ $(,)?) => {
        #[tokio::test]
        async fn cases() {
            let steady = $crate::SteadyCluster::start().await;
            $(
                eprintln!("case {}", stringify!($case));
                $case(&steady).await;
            )+
        }
    };
}
