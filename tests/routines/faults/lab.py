"""Three hosts, each with its own network namespace, name servers and volume. The nodes have the default timeouts."""

import contextlib
import subprocess

from devices import LogPipe, Volume
from hosts import until
from name_servers import NameServer
from namespaces import CLIENT_PORT, PEER_PORT, SUBNET, Namespace, Switch
from nodes import Node
from systems import BUILT, ENVIRONMENT, RKVD, TIMEOUT

# On the loopback interface of each host.
NAME_SERVERS = ("127.0.0.53", "127.0.0.54")
RESOLVER_FILES = {
    "resolv.conf": "".join(f"nameserver {address}\n" for address in NAME_SERVERS),
    "nsswitch.conf": "hosts: files dns\n",
}
# Runs in a new mount namespace, whose mounts are private. $0 is the folder with the resolver's files.
WITH_RESOLVER = "".join(f'mount --bind "$0/{name}" /etc/{name} && ' for name in RESOLVER_FILES) + 'exec "$@"'


class Host(Node):
    def __init__(self, lab, number):
        self.lab, self.flags = lab, []
        self.name, self.port = f"node-{number}.rkv.test", f"port{number}"
        self.namespace = lab.own(Namespace())
        self.name_servers = [lab.own(NameServer(self.namespace, address, lab.addresses)) for address in NAME_SERVERS]
        self.volume = lab.own(Volume(lab.folder / f"volume-{number}"))
        self.log = lab.own(LogPipe(lab.folder / f"node-{number}.log"))
        self.sync_delay = lab.folder / f"sync-delay-{number}"
        super().__init__(number, self.volume.path / "data", (f"{SUBNET}.{number}", CLIENT_PORT))
        lab.switch.connect(self.port, self.namespace)
        self.namespace.ip(f"address add {self.address[0]}/24 dev eth0")
        self.move_name(f"{SUBNET}.{10 + number}")

    def new_socket(self):
        return self.lab.switch.socket()

    def move_name(self, address):
        """Changes the address for peers. Packets to the previous one are lost. The address for clients stays."""
        self.namespace.ip(f"address add {address}/24 dev eth0")
        if previous := self.lab.addresses.get(self.name):
            self.namespace.ip(f"address delete {previous}/24 dev eth0")
        self.lab.addresses[self.name] = address

    def start(self):
        shim = [f"LD_PRELOAD={self.lab.shim}", f"SHIM_DATA={self.data}", f"SHIM_DELAY={self.sync_delay}"]
        command = ["unshare", "--mount", "sh", "-c", WITH_RESOLVER, self.lab.folder, "env", *shim, RKVD]
        command += ["--insecure", f"--raft-addr=0.0.0.0:{PEER_PORT}"]
        command += [f"--raft-advertise-addr={self.name}:{PEER_PORT}", *self.flags]
        if self.number > 1:
            command.append(f"--join={SUBNET}.1:{CLIENT_PORT}")
        self.spawn(self.namespace.command(*command), self.log.writer)

    def restart(self):
        self.stop()
        self.start()

    def status(self):
        """Everything that `rkv status` prints when it asks this node, also if it fails."""
        command = self.lab.switch.command(BUILT / "rkv", "status", "--endpoints={}:{}".format(*self.address))
        environment = ENVIRONMENT | {"HOME": str(self.lab.folder)}
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        return subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, timeout=2 * TIMEOUT, **output).stdout


class Lab:
    def __init__(self, folder, shim):
        self.folder, self.shim, self.cleanup = folder, shim, contextlib.ExitStack()
        self.switch, self.hosts = None, []
        # The zone of all name servers.
        self.addresses = {}

    def own(self, resource):
        self.cleanup.callback(resource.close)
        return resource

    def build(self):
        for name, text in RESOLVER_FILES.items():
            (self.folder / name).write_text(text)
        self.switch = self.own(Switch())
        for number in (1, 2, 3):
            self.hosts.append(Host(self, number))

    def start(self):
        """Node 1 creates the cluster."""
        for group in (self.hosts[:1], self.hosts[1:]):
            for host in group:
                host.start()
            for host in group:
                host.wait_ready()
        until("all nodes vote", lambda: all(len(host.stats()["voters"]) == 3 for host in self.hosts))

    def leader(self):
        def leaders():
            return [host for host in self.hosts if host.request("GET", "/state").strip() == "Leader"]

        return until("a node leads", leaders)[0]

    def others(self, host):
        return [other for other in self.hosts if other is not host]

    def with_role(self, role):
        return self.leader() if role == "leader" else self.others(self.leader())[0]

    def term(self):
        return max(until(f"{host} tells its term", host.stats)["term"] for host in self.hosts)

    def close(self):
        for host in self.hosts:
            host.kill()
        self.cleanup.close()
        # pytest shows this output only after a failure.
        for host in self.hosts:
            print(f"--- the end of {host.log.path}", *host.log.path.read_text().splitlines()[-12:], sep="\n")
