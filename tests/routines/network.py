"""Relays for the connections between nodes. The relays can record the traffic, and cut off a host."""

import contextlib
import os
import socket
import threading
from pathlib import Path


def owns_socket(pid, port):
    """Whether the process has a TCP socket with this local port. All connections on loopback have one source address."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    sockets = {f"socket:[{row[9]}]" for row in rows if row[1] == f"0100007F:{port:04X}"}
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(descriptor) in sockets:
                return True
    return False


def shut_down(*sockets):
    """Unlike closing a socket, this wakes the threads that wait for the socket."""
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


class Partition:
    """Holds back all bytes from and to one host, as a broken cable would."""

    def __init__(self, host):
        self.host, self.pid = host, host.process.pid
        self.healed = threading.Event()
        self.is_source = {}

    def affects(self, target, source_port):
        if source_port not in self.is_source:
            self.is_source[source_port] = owns_socket(self.pid, source_port)
        return target is self.host or self.is_source[source_port]


class Network:
    def __init__(self):
        self.listeners, self.partition, self.recording = [], None, None

    def relay(self, host):
        """Returns a port on the host's address that leads to the host's port for peers."""
        listener = socket.create_server((host.address, 0))
        self.listeners.append(listener)
        threading.Thread(target=self.accept, args=(listener, host), daemon=True).start()
        return listener.getsockname()[1]

    def accept(self, listener, host):
        with listener, contextlib.suppress(OSError):
            while True:
                source, (_, port) = listener.accept()
                threading.Thread(target=self.connect, args=(source, port, host), daemon=True).start()

    def connect(self, source, port, host):
        with source, contextlib.suppress(OSError), socket.create_connection((host.address, host.peer_port)) as target:
            back = threading.Thread(target=self.copy, args=(target, source, port, host), daemon=True)
            back.start()
            self.copy(source, target, port, host)
            back.join()

    def copy(self, reader, writer, port, host):
        with contextlib.suppress(OSError):
            writer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := reader.recv(1 << 16):
                if (partition := self.partition) and partition.affects(host, port):
                    partition.healed.wait()
                if (recording := self.recording) is not None:
                    recording.setdefault(reader, bytearray()).extend(data)
                writer.sendall(data)
        shut_down(reader, writer)

    @contextlib.contextmanager
    def cut_off(self, host):
        """Clients still reach the host."""
        partition = self.partition = Partition(host)
        try:
            yield
        finally:
            self.partition = None
            partition.healed.set()

    def traffic_during(self, action):
        """The bytes that the nodes exchange while the action runs, one connection and direction after the other."""
        recording = self.recording = {}
        try:
            action()
        finally:
            self.recording = None
        return b"".join(bytes(stream) for stream in list(recording.values()))

    def close(self):
        shut_down(*self.listeners)
