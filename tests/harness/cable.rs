//! The network between one client and the nodes.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The request with which a client discovers the members. It is blocked, or the client would bypass
/// the proxies.
const MEMBERS: &[u8] = b"GET /servers ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Sound,
    Cut,
    Mute,
}

/// Proxies for HTTP without TLS, one for each node. Dropping it closes them.
#[derive(Debug)]
pub struct Cable {
    addresses: Vec<SocketAddr>,
    state: watch::Sender<State>,
    _proxies: JoinSet<()>,
}

impl Cable {
    /// Starts proxies to these nodes, which initially forward everything.
    ///
    /// # Panics
    ///
    /// If there is no free port.
    pub async fn to(nodes: &[SocketAddr]) -> Self {
        let (state, states) = watch::channel(State::Sound);
        let (mut addresses, mut proxies) = (Vec::new(), JoinSet::new());
        for &node in nodes {
            let listener = TcpListener::bind((node.ip(), 0)).await.expect("a port");
            addresses.push(listener.local_addr().expect("an address"));
            let states = states.clone();
            proxies.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((client, _)) = listener.accept().await {
                    connections.spawn(relay(client, node, states.clone()));
                    while connections.try_join_next().is_some() {}
                }
            });
        }
        Self {
            addresses,
            state,
            _proxies: proxies,
        }
    }

    /// The addresses of the proxies, which the client uses instead of those of the nodes.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Delays all bytes until `mend` is called.
    pub fn cut(&self) {
        self.state.send_replace(State::Cut);
    }

    /// Lets only requests pass. A connection that has lost an answer is closed when the cable is mended.
    pub fn mute(&self) {
        self.state.send_replace(State::Mute);
    }

    /// Lets everything pass again.
    pub fn mend(&self) {
        self.state.send_replace(State::Sound);
    }
}

async fn relay(
    mut client: TcpStream,
    node: SocketAddr,
    mut states: watch::Receiver<State>,
) -> io::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    let (mut request, mut answer) = (vec![0; 8_192], vec![0; 8_192]);
    loop {
        let (bytes, to, is_answer) = tokio::select! {
            length = client.read(&mut request) => (&mut request[..length?], &mut node, false),
            length = node.read(&mut answer) => (&mut answer[..length?], &mut client, true),
        };
        let is_lost = is_answer && *states.borrow() == State::Mute;
        let passes =
            |state: &State| *state == State::Sound || (*state == State::Mute && !is_answer);
        if states.wait_for(passes).await.is_err() || is_lost || bytes.is_empty() {
            return Ok(());
        }
        if bytes.starts_with(MEMBERS) {
            bytes[..MEMBERS.len()].copy_from_slice(b"GET /nothing ");
        }
        to.write_all(bytes).await?;
    }
}
