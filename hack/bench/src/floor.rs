//! The least that a replicated write costs: three processes with one thread each, and no state.
//!
//! The leader reads HTTP requests, sends all that wait to its followers, syncs its own copy, and
//! answers once one follower has synced. `floor.py` starts the processes and measures them.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

const LOG_BYTES: u64 = 16 << 20;
const MAX_HEAD_BYTES: u64 = 8 << 10;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

type Client = BufReader<TcpStream>;

/// A file that is overwritten in a circle, so that a sync need not store a new length.
struct Log {
    file: File,
    written: u64,
}

impl Log {
    fn create(dir: &Path) -> Result<Self> {
        let mut file = tempfile::tempfile_in(dir)?;
        // One large write would get large pages in the cache, which are slower to sync.
        for _ in 0..LOG_BYTES / 4096 {
            file.write_all(&[0; 4096])?;
        }
        file.sync_all()?;
        Ok(Self { file, written: 0 })
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file.write_all_at(bytes, self.written % LOG_BYTES)?;
        self.written += bytes.len() as u64;
        Ok(self.file.sync_data()?)
    }
}

/// Prints the address of this process, and then leads the `followers`, or follows if there are none.
pub(crate) async fn run(dir: &Path, followers: &[SocketAddr]) -> Result<()> {
    let log = Log::create(dir)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    println!("{}", listener.local_addr()?);
    if followers.is_empty() {
        return follow(&listener, log);
    }
    // tokio's budget for a task would cut batches short.
    tokio::task::coop::unconstrained(lead(listener, log, followers)).await
}

/// Confirms each sync with the number of bytes so far.
fn follow(listener: &TcpListener, mut log: Log) -> Result<()> {
    let (mut leader, _) = listener.accept()?;
    leader.set_nodelay(true)?;
    let mut buffer = vec![0; 1 << 20];
    while let length @ 1.. = leader.read(&mut buffer)? {
        log.append(&buffer[..length])?;
        leader.write_all(&log.written.to_be_bytes())?;
    }
    Ok(())
}

async fn lead(listener: TcpListener, mut log: Log, addresses: &[SocketAddr]) -> Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let (mut followers, mut confirmations) = (Vec::new(), stream::SelectAll::new());
    for address in addresses {
        let follower = TcpStream::connect(address).await?;
        follower.set_nodelay(true)?;
        let (reader, writer) = follower.into_split();
        followers.push(writer);
        let synced = stream::unfold(BufReader::new(reader), |mut reader| async move {
            Some((reader.read_u64().await.ok()?, reader))
        });
        confirmations.push(Box::pin(synced));
    }
    let mut requests = FuturesUnordered::new();
    loop {
        let mut next = tokio::select! {
            accepted = listener.accept() => {
                requests.push(read_request(BufReader::new(accepted?.0)));
                continue;
            }
            Some(request) = requests.next() => request.ok(),
        };
        if next.is_none() {
            // A client has left.
            continue;
        }
        let (mut clients, mut batch) = (Vec::new(), Vec::new());
        while let Some((client, request)) = next {
            clients.push(client);
            batch.extend(request);
            next = requests
                .next()
                .now_or_never()
                .flatten()
                .and_then(Result::ok);
        }
        for follower in &mut followers {
            follower.write_all(&batch).await?;
        }
        log.append(&batch)?;
        while confirmations.next().await.context("no follower is left")? < log.written {}
        for mut client in clients {
            if client.write_all(RESPONSE).await.is_ok() {
                requests.push(read_request(client));
            }
        }
    }
}

/// Returns the connection with the head and the body of its next request.
async fn read_request(mut client: Client) -> Result<(Client, Vec<u8>)> {
    let mut head = String::with_capacity(256);
    let mut limited = (&mut client).take(MAX_HEAD_BYTES);
    while !head.ends_with("\r\n\r\n") {
        ensure!(limited.read_line(&mut head).await? > 0, "no whole head");
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("Content-Length: "));
    let length: u16 = length.unwrap_or("0").parse()?;
    let (start, mut request) = (head.len(), head.into_bytes());
    request.resize(start + usize::from(length), 0);
    client.read_exact(&mut request[start..]).await?;
    Ok((client, request))
}
