"""A private network: a namespace with a bridge, and a namespace for each host. The machine's own network is not used."""

import contextlib
import ctypes
import os
import socket

from systems import run

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
# Reserved for documentation by RFC 5737.
SUBNET = "192.0.2"
PEER_PORT, CLIENT_PORT = 10001, 10002


def check(result):
    if result != 0:
        raise RuntimeError(f"network namespaces need root: {os.strerror(ctypes.get_errno())}")


def open_current():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


@contextlib.contextmanager
def returning():
    """Moves the calling thread back to its present namespace afterwards."""
    original = open_current()
    try:
        yield
    finally:
        check(LIBC.setns(original, CLONE_NEWNET))
        os.close(original)


class Namespace:
    """Has no name, so the kernel removes it with its last process, even if the test is killed."""

    def __init__(self):
        with returning():
            check(LIBC.unshare(CLONE_NEWNET))
            self.descriptor = open_current()
        self.path = f"/proc/{os.getpid()}/fd/{self.descriptor}"
        self.ip("link set lo up")

    def command(self, *command):
        return ["nsenter", f"--net={self.path}", *command]

    def ip(self, *lines):
        for line in lines:
            run(*self.command("ip", *line.split()))

    def socket(self, kind=socket.SOCK_STREAM):
        with returning():
            check(LIBC.setns(self.descriptor, CLONE_NEWNET))
            return socket.socket(socket.AF_INET, kind)

    def close(self):
        os.close(self.descriptor)


class Switch(Namespace):
    """The bridge between the hosts. Clients run in this namespace."""

    def __init__(self):
        super().__init__()
        self.ip("link add switch type bridge", f"address add {SUBNET}.254/24 dev switch", "link set switch up")

    def connect(self, port, host):
        self.ip(f"link add {port} type veth peer name eth0 netns {host.path}", f"link set {port} master switch up")
        host.ip("link set eth0 up")

    @contextlib.contextmanager
    def dropping(self, *matches):
        """Drops the packets between hosts that match one of these expressions of nft. Clients are not affected."""
        rules = "".join(f"{match} drop; " for match in matches)
        chain = f"chain forward {{ type filter hook forward priority 0; {rules}}}"
        run(*self.command("nft", f"table bridge faults {{ {chain}; }}"))
        try:
            yield
        finally:
            run(*self.command("nft", "delete table bridge faults"))
