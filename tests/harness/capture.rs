//! Everything that a cluster and its clients send each other.

use std::io::Read;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use libc::{
    AF_PACKET, BPF_ABS, BPF_H, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, ETH_P_ALL, ETH_P_IP,
};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

/// More than the longest packet.
const MAX_PACKET: usize = 1 << 17;

/// Records all packets from and to an address, until `find` is called.
#[derive(Debug)]
pub struct Capture {
    must_end: Arc<AtomicBool>,
    reader: JoinHandle<Vec<Vec<u8>>>,
}

impl Capture {
    /// Starts the capture.
    ///
    /// # Panics
    ///
    /// If this user may not read packets, which needs root.
    pub fn start(address: Ipv4Addr) -> Self {
        let all = (ETH_P_ALL as u16).to_be();
        let protocol = Protocol::from(i32::from(all));
        let socket = Socket::new(Domain::from(AF_PACKET), Type::RAW, Some(protocol));
        let mut socket = socket.expect("reading packets needs root");
        // The kernel drops packets when the reader falls behind, so filter out those of other
        // tests.
        socket
            .attach_filter(&only(address))
            .expect("a valid filter");
        let timeout = socket.set_read_timeout(Some(Duration::from_millis(100)));
        timeout.expect("a timeout");
        let must_end = Arc::new(AtomicBool::new(false));
        let ending = Arc::clone(&must_end);
        let reader = std::thread::spawn(move || {
            let mut packets = Vec::new();
            let mut packet = vec![0; MAX_PACKET];
            while !ending.load(Ordering::Relaxed) {
                if let Ok(length) = socket.read(&mut packet) {
                    packets.push(packet[..length].to_vec());
                }
            }
            packets
        });
        Self { must_end, reader }
    }

    /// Stops the capture, and returns the `texts` that occurred in any packet.
    ///
    /// # Panics
    ///
    /// If the reader thread panicked.
    pub fn find(self, texts: &[&str]) -> Vec<String> {
        // Give the reader time to drain the socket's buffer.
        std::thread::sleep(Duration::from_millis(300));
        self.must_end.store(true, Ordering::Relaxed);
        let packets = self.reader.join().expect("the reader ends");
        let is_there = |text: &&&str| {
            let is_in = |packet: &Vec<u8>| {
                let mut windows = packet.windows(text.len());
                windows.any(|bytes| bytes == text.as_bytes())
            };
            packets.iter().any(is_in)
        };
        let found = texts.iter().filter(is_there);
        found.map(|text| (*text).to_owned()).collect()
    }
}

/// A BPF filter that accepts IPv4 packets from and to this address.
fn only(address: Ipv4Addr) -> [SockFilter; 8] {
    const SOURCE: u32 = 26;
    const DESTINATION: u32 = 30;
    let instruction = |code: u32, k: u32, jt: u8, jf: u8| SockFilter::new(code as u16, jt, jf, k);
    let load = |size: u32, offset: u32| instruction(BPF_LD | size | BPF_ABS, offset, 0, 0);
    let equal = |value: u32, jt: u8, jf: u8| instruction(BPF_JMP | BPF_JEQ | BPF_K, value, jt, jf);
    let accept = |bytes: u32| instruction(BPF_RET | BPF_K, bytes, 0, 0);
    // Jumps are relative to the next instruction.
    [
        load(BPF_H, 12),
        equal(ETH_P_IP as u32, 0, 5),
        load(BPF_W, SOURCE),
        equal(address.to_bits(), 2, 0),
        load(BPF_W, DESTINATION),
        equal(address.to_bits(), 0, 1),
        accept(MAX_PACKET as u32),
        accept(0),
    ]
}
