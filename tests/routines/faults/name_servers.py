"""A minimal DNS server (RFC 1035) that can be slow or silent."""

import contextlib
import socket
import struct
import threading

HEADER_BYTES = 12
TYPE_A, CLASS_IN = 1, 1
# A response with recursion. The last four bits are the error code.
RESPONSE, NO_SUCH_NAME = 0x8180, 3
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES


def response(query, addresses):
    labels, at = [], HEADER_BYTES
    while length := query[at]:
        labels.append(query[at + 1 : at + 1 + length].decode())
        at += 1 + length
    address = addresses.get(".".join(labels).lower())
    (kind,) = struct.unpack_from("!H", query, at + 1)
    record = b""
    if address and kind == TYPE_A:
        record = struct.pack("!HHHIH", POINTER_TO_QUESTION, TYPE_A, CLASS_IN, 0, 4) + socket.inet_aton(address)
    flags = RESPONSE if address else RESPONSE | NO_SUCH_NAME
    header = query[:2] + struct.pack("!5H", flags, 1, 1 if record else 0, 0, 0)
    return header + query[HEADER_BYTES : at + 5] + record


class NameServer:
    def __init__(self, namespace, address, addresses):
        self.address, self.addresses = address, addresses
        # In seconds. With None, queries are dropped, so the resolver waits for its timeout.
        self.delay = 0
        self.socket = namespace.socket(socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            if not query:
                return
            if (delay := self.delay) is not None:
                timer = threading.Timer(delay, self.send, (response(query, self.addresses), client))
                timer.daemon = True
                timer.start()

    def send(self, packet, client):
        with contextlib.suppress(OSError):
            self.socket.sendto(packet, client)

    def close(self):
        # On a UDP socket, Linux reports ENOTCONN but still wakes the reader.
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RD)
        self.thread.join()
        self.socket.close()


@contextlib.contextmanager
def delayed(servers, delay):
    for server in servers:
        server.delay = delay
    try:
        yield
    finally:
        for server in servers:
            server.delay = 0
