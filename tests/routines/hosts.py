"""Hosts on loopback, and the steps that an operator takes with them. Nothing here depends on the system under test."""

import base64
import http.client
import json
import random
import re
import shutil
import socket
import ssl
import subprocess
import time

from network import Network
from systems import BUILT, ENVIRONMENT, TIMEOUT, Refused, run

FAILURES = (Refused, OSError, http.client.HTTPException)


def until(what, condition):
    """Returns the first true result. A command or request that fails is repeated, as playbooks do."""
    deadline, failure = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except FAILURES as error:
            failure = error
        time.sleep(0.1)
    raise AssertionError(f"never happened: {what}. The last failure: {failure}")


def free_ports(address, count):
    listeners = [socket.create_server((address, 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in listeners]
    for each in listeners:
        each.close()
    return ports


def encoded(text):
    return base64.b64encode(text.encode()).decode()


class Endpoint:
    """An address for clients."""

    def __init__(self, address, port):
        self.address, self.port, self.tls = address, port, None

    def request(self, path, body=None, token=None, timeout=TIMEOUT):
        """Returns the body of the answer. Each request has its own connection."""
        if self.tls:
            connection = http.client.HTTPSConnection(self.address, self.port, timeout=timeout, context=self.tls.context)
        else:
            connection = http.client.HTTPConnection(self.address, self.port, timeout=timeout)
        try:
            connection.request("POST" if body else "GET", path, body, {"Authorization": token} if token else {})
            answer = connection.getresponse()
            text = answer.read().decode()
        finally:
            connection.close()
        if answer.status != 200:
            raise Refused(f"{self.address} answers {path} with {answer.status} {text}")
        return text

    def call(self, path, fields, **options):
        """A call of the JSON gateway."""
        return json.loads(self.request(f"/v3/{path}", json.dumps(fields), **options))


class Certificates:
    """A CA, and one certificate for all hosts and clients."""

    def __init__(self, folder, hosts):
        self.ca, self.cert, self.key = folder / "ca.crt", folder / "host.crt", folder / "host.key"
        create = ["openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        signs = "keyUsage=critical,keyCertSign"
        run(*create, "-subj", "/CN=ca", "-addext", signs, "-keyout", folder / "ca.key", "-out", self.ca)
        # etcd compares a peer's certificate with the source address of the connection.
        names = ",".join(f"IP:{address}" for address in ["127.0.0.1", *(host.address for host in hosts)])
        for extension in [
            "basicConstraints=CA:FALSE",
            "extendedKeyUsage=serverAuth,clientAuth",
            f"subjectAltName={names}",
        ]:
            create += ["-addext", extension]
        issuer = ["-CA", self.ca, "-CAkey", folder / "ca.key"]
        run(*create, *issuer, "-subj", "/CN=host", "-keyout", self.key, "-out", self.cert)
        self.context = ssl.create_default_context(cafile=self.ca)
        self.context.load_cert_chain(self.cert, self.key)

    def flags(self):
        flags = {"cert-file": self.cert, "key-file": self.key, "trusted-ca-file": self.ca, "client-cert-auth": "true"}
        return flags | {f"peer-{name}": value for name, value in flags.items()}


class Host(Endpoint):
    def __init__(self, cluster, number):
        self.cluster, self.name, self.process = cluster, f"etcd-{number}", None
        self.data, self.log = cluster.folder / f"data-{number}", cluster.folder / f"host-{number}.log"
        self.address = f"{cluster.subnet}.{number}"
        self.relay_port = cluster.network.relay(self)
        port, self.peer_port = free_ports(self.address, 2)
        super().__init__(self.address, port)
        # The flags that do not follow from the name, the addresses and the certificates.
        self.settings = {}

    def __repr__(self):
        return self.name

    def url(self, port):
        return f"{'https' if self.tls else 'http'}://{self.address}:{port}"

    def peer_url(self):
        return self.url(self.relay_port)

    def flags(self):
        flags = {
            "name": self.name,
            "data-dir": self.data,
            "listen-client-urls": self.url(self.port),
            "advertise-client-urls": self.url(self.port),
            "listen-peer-urls": self.url(self.peer_port),
            "initial-advertise-peer-urls": self.peer_url(),
        }
        return flags | (self.tls.flags() if self.tls else {}) | self.settings

    def start(self):
        if not self.data.exists():
            # Precompiled modules save rkv seconds at each first start. etcd ignores the folder.
            self.data.mkdir(mode=0o700)
            (self.data / "cache").mkdir()
            for compiled in (BUILT / "prepared/compiled").glob("*"):
                (self.data / "cache" / compiled.name).symlink_to(compiled)
        command = [*self.cluster.system.command, *(f"--{name}={value}" for name, value in self.flags().items())]
        with open(self.log, "a") as log:
            print("$", *command, file=log, flush=True)
            self.process = subprocess.Popen(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()
        self.process.wait(TIMEOUT)
        self.process = None

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process = None

    def wipe(self):
        shutil.rmtree(self.data)

    def has_exited(self):
        return self.process.poll() is not None

    def assert_running(self):
        assert not self.has_exited(), f"{self} has exited with {self.process.returncode}"

    def is_healthy(self, query=""):
        """Playbooks look for this text, and balancers look at the status."""
        return json.loads(self.request(f"/health{query}"))["health"] == "true"

    def wait_healthy(self, query=""):
        def is_healthy():
            self.assert_running()
            return self.is_healthy(query)

        until(f"{self} is healthy", is_healthy)

    def etcdctl_command(self, *arguments, user=None):
        command = ["etcdctl", f"--endpoints={self.url(self.port)}", f"--dial-timeout={TIMEOUT}s"]
        command += [f"--command-timeout={TIMEOUT}s"]
        if self.tls:
            command += [f"--cacert={self.tls.ca}", f"--cert={self.tls.cert}", f"--key={self.tls.key}"]
        if user := user or self.cluster.user:
            command += [f"--user={user}"]
        return [*command, *arguments]

    def etcdctl(self, *arguments, user=None):
        return run(*self.etcdctl_command(*arguments, user=user))

    def json(self, *arguments):
        return json.loads(self.etcdctl(*arguments, "--write-out=json"))

    def members(self):
        return self.json("member", "list")["members"]

    def voters(self):
        """The names in this host's list of members."""
        return sorted(member.get("name", "") for member in self.members() if not member.get("isLearner"))

    def member_id(self, host):
        """The id of `host` in this host's list of members, as etcdctl takes it, or None."""
        suffix = f"//{host.address}:{host.relay_port}"
        return next((f"{it['ID']:x}" for it in self.members() if it["peerURLs"][0].endswith(suffix)), None)

    def is_leader(self):
        status = self.json("endpoint", "status")[0]["Status"]
        return status.get("leader") == status["header"]["member_id"]


class Cluster:
    def __init__(self, system, folder):
        self.system, self.folder, self.network = system, folder, Network()
        # Addresses of its own, so that no other test takes its ports.
        self.subnet = f"127.{random.randint(2, 250)}.{random.randint(1, 250)}"
        self.hosts = []
        # The operator's NAME:PASSWORD.
        self.user = None

    def new_host(self):
        self.hosts.append(Host(self, len(self.hosts) + 1))
        return self.hosts[-1]

    def configure(self, size, settings=None):
        """Returns the hosts of a new cluster, which do not run yet."""
        hosts = [self.new_host() for _ in range(size)]
        listed = ",".join(f"{host.name}={host.peer_url()}" for host in hosts)
        for host in hosts:
            host.settings = {"initial-cluster": listed, "initial-cluster-state": "new"} | (settings or {})
        return hosts

    def start(self):
        for host in self.hosts:
            host.start()
        for host in self.hosts:
            host.wait_healthy()

    def running(self):
        return [host for host in self.hosts if host.process]

    def other_than(self, host):
        return next(other for other in self.running() if other is not host)

    def leader(self):
        return until("a host leads", lambda: next((host for host in self.running() if host.is_leader()), None))

    def add_member(self, host, *options):
        """Starts the host with the settings that `member add` prints. The caller waits for its health."""
        # etcd refuses changes of the members until all members have been connected for five seconds.
        add = ("member", "add", host.name, f"--peer-urls={host.peer_url()}", *options)
        printed = until(f"{host} is added", lambda: self.other_than(host).etcdctl(*add))
        variables = dict(re.findall(r'^ETCD_(\w+)="(.*)"$', printed, re.MULTILINE))
        host.settings["initial-cluster"] = variables["INITIAL_CLUSTER"]
        host.settings["initial-cluster-state"] = variables["INITIAL_CLUSTER_STATE"]
        # A new member of etcd exits if the first member that it asks has not applied the change.
        for other in self.running():
            until(f"{other} lists {host}", lambda other=other: other.member_id(host))
        host.start()

    def remove_member(self, host):
        other = self.other_than(host)

        def is_removed():
            if member := other.member_id(host):
                other.etcdctl("member", "remove", member)
            return not member

        until(f"{host} is removed", is_removed)

    def close(self):
        for host in self.running():
            host.kill()
        self.network.close()
        # pytest shows this output only after a failure.
        for host in self.hosts:
            if host.log.exists():
                print(f"--- the end of {host.log}", *host.log.read_text().splitlines()[-12:], sep="\n")
