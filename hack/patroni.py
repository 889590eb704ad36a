#!/usr/bin/python3
"""Runs PostgreSQL under Patroni with rkv as its store, through failures of both.

Usage: hack/patroni.py [--etcd | --secure] RKVD
RKVD is the daemon, for example target/debug/rkvd. With --etcd, Debian's etcd takes its place. With --secure, the
nodes have certificates, and Patroni is a user who may only use its own keys; `rkv` has to be beside the daemon.
`hack/setup.sh --patroni` installs what it needs.

Three nodes of the store and three PostgreSQL servers run on this machine. A client inserts rows all the time.
Each step prints the longest time without an inserted row. Fails if a row is lost that was acknowledged, or if
two servers accept writes at the same time.
"""

import argparse
import json
import os
import pwd
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

import psycopg2

BIN = "/usr/lib/postgresql/15/bin"
SETTINGS = {"ttl": 20, "loop_wait": 3, "retry_timeout": 8, "synchronous_mode": True}
MEMBERS = ["pg1", "pg2", "pg3"]
TIMEOUT = 90


def free_ports(count):
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        try:
            if found := condition():
                return found
        except (OSError, ValueError, psycopg2.Error):
            pass
        time.sleep(0.2)
    raise SystemExit(f"waited {TIMEOUT} s until {what}")


def get(url, body=None, context=None, headers=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, headers or {})
    with urllib.request.urlopen(request, timeout=2, context=context) as answer:
        return json.load(answer)


class Store:
    """Three nodes of rkv, or of etcd."""

    def __init__(self, folder, rkvd, is_secure=False):
        self.folder, self.rkvd, self.is_secure = folder, rkvd, is_secure
        self.files = f"{folder}/store-0/client"
        self.scheme = "https" if is_secure else "http"
        ports = free_ports(6)
        self.clients, self.peers = ports[:3], ports[3:]
        self.nodes = {}
        # The program that takes etcd's flags, and its further variables.
        self.etcd, self.variables = ["etcd"], {}
        self.has_passwords = False
        for number in range(3):
            self.start(number)
            # rkv's other nodes join the first one.
            if rkvd:
                until(f"node {number} is ready", lambda: self.status(number)["leader"])
        until("the store has a leader", self.leader)
        if is_secure:
            self.rkv("role", "add", "patroni")
            self.rkv("role", "grant", "patroni", "readwrite", "/service/*")
            self.rkv("user", "add", "patroni", "--role", "patroni")
            self.rkv("user", "certify", "patroni")

    def rkv(self, *arguments):
        """Runs a command as root."""
        files = {"CACERT": "ca.crt", "CERT": "root.crt", "KEY": "root.key"}
        environment = {f"RKV_{name}": f"{self.files}/{file}" for name, file in files.items()}
        environment["RKV_ENDPOINTS"] = f"https://127.0.0.1:{self.clients[0]}"
        environment["RKV_NEW_PASSWORD"] = "p"
        program = os.path.join(os.path.dirname(os.path.abspath(self.rkvd)), "rkv")
        answer = subprocess.check_output([program, *arguments], env=environment, text=True, cwd=self.folder)
        return answer.strip()

    def etcdctl(self, *arguments):
        """Runs a command as root, without TLS."""
        command = ["etcdctl", f"--endpoints=127.0.0.1:{self.clients[0]}", *arguments]
        command += ["--user=root:r"] if self.has_passwords else []
        subprocess.run(command, env=os.environ | {"ETCDCTL_API": "3"}, check=True, stdout=subprocess.DEVNULL)

    def require_passwords(self):
        """Turns authentication on with etcd's commands. Patroni's user may only use its own keys."""
        for name, password in [("root", "r"), ("patroni", "p")]:
            self.etcdctl("role", "add", name)
            self.etcdctl("user", "add", f"{name}:{password}")
            self.etcdctl("user", "grant-role", name, name)
        self.etcdctl("role", "grant-permission", "patroni", "readwrite", "/service/", "--prefix")
        self.etcdctl("auth", "enable")
        self.has_passwords = True

    def start(self, number):
        data = f"{self.folder}/store-{number}"
        client, peer = (f"127.0.0.1:{ports[number]}" for ports in (self.clients, self.peers))
        if self.rkvd:
            command = [self.rkvd, "--id", str(number + 1), "--data-dir", data]
            command += ["--raft-addr", peer, "--server-addr", client]
            if self.is_secure:
                command += ["--secure"]
            if number > 0 and not os.path.exists(data):
                first = f"127.0.0.1:{self.clients[0]}"
                command += ["--join", self.rkv("node", "invite") if self.is_secure else first]
        else:
            members = ",".join(f"{n}=http://127.0.0.1:{port}" for n, port in enumerate(self.peers))
            command = [*self.etcd, "--name", str(number), "--data-dir", data]
            command += ["--listen-client-urls", f"http://{client}"]
            command += ["--advertise-client-urls", f"http://{client}"]
            command += ["--listen-peer-urls", f"http://{peer}", "--initial-cluster", members]
            command += ["--initial-advertise-peer-urls", f"http://{peer}"]
        log = open(f"{data}.log", "a")
        self.nodes[number] = subprocess.Popen(command, env=os.environ | self.variables, stdout=log, stderr=log)

    def call(self, number, path):
        """Calls the JSON gateway as root."""
        url = f"{self.scheme}://127.0.0.1:{self.clients[number]}/v3"
        context, headers = None, {}
        if self.has_passwords:
            headers["Authorization"] = get(f"{url}/auth/authenticate", {"name": "root", "password": "r"})["token"]
        if self.is_secure:
            context = ssl.create_default_context(cafile=f"{self.files}/ca.crt")
            context.load_cert_chain(f"{self.files}/root.crt", f"{self.files}/root.key")
        return get(f"{url}/{path}", {}, context, headers)

    def status(self, number):
        return self.call(number, "maintenance/status")

    def patroni(self):
        """What Patroni has to know of the store."""
        hosts = {"hosts": [f"127.0.0.1:{port}" for port in self.clients]}
        login = {"username": "patroni", "password": "p"}
        if not self.is_secure:
            return hosts | (login if self.has_passwords else {})
        shutil.copy(f"{self.files}/ca.crt", self.folder)
        for name in ["ca.crt", "patroni.crt", "patroni.key"]:
            os.chmod(f"{self.folder}/{name}", 0o644)
        return hosts | login | {
            "protocol": "https",
            "cacert": f"{self.folder}/ca.crt",
            # It asks for the members before it logs in.
            "cert": f"{self.folder}/patroni.crt",
            "key": f"{self.folder}/patroni.key",
        }

    def leader(self):
        for number, node in self.nodes.items():
            if node.poll() is None:
                status = self.status(number)
                if status.get("leader") == status["header"]["member_id"]:
                    return number + 1
        return None

    def kill_leader(self):
        number = until("the store has a leader", self.leader) - 1
        self.nodes[number].kill()
        self.nodes[number].wait()
        return number

    def stop(self):
        for node in self.nodes.values():
            node.kill()
            node.wait()


class Servers:
    """PostgreSQL servers, each with its Patroni."""

    def __init__(self, folder, store):
        self.folder, self.store = folder, store
        ports = free_ports(6)
        self.ports = dict(zip(MEMBERS, ports[:3]))
        self.rest = dict(zip(MEMBERS, ports[3:]))
        self.agents = {}
        for name in MEMBERS:
            self.start(name)
        try:
            until("all servers run", lambda: len(self.running()) == len(MEMBERS))
        except BaseException:
            self.stop()
            raise

    def config(self, name):
        users = {"username": "postgres", "password": "p"}
        return {
            "scope": "demo",
            "name": name,
            "restapi": {"listen": f"127.0.0.1:{self.rest[name]}"},
            "etcd3": self.store.patroni(),
            "bootstrap": {"dcs": SETTINGS, "initdb": ["data-checksums", {"encoding": "UTF8"}]},
            "postgresql": {
                "listen": f"127.0.0.1:{self.ports[name]}",
                "data_dir": f"{self.folder}/{name}",
                "bin_dir": BIN,
                "pgpass": f"{self.folder}/{name}.pgpass",
                "authentication": {"superuser": users, "replication": users, "rewind": users},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": self.folder, "fsync": "off"},
                "use_pg_rewind": True,
            },
        }

    def start(self, name):
        path = f"{self.folder}/{name}.yml"
        with open(path, "w") as file:
            # JSON is YAML.
            json.dump(self.config(name), file)
        log = open(f"{self.folder}/{name}.log", "a")
        # PostgreSQL refuses to run as root.
        user = pwd.getpwnam("postgres") if os.geteuid() == 0 else None
        identity = {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []} if user else {}
        self.agents[name] = subprocess.Popen(
            ["patroni", path], stdout=log, stderr=log, start_new_session=True, cwd="/", **identity
        )

    def members(self):
        for port in self.rest.values():
            try:
                return get(f"http://127.0.0.1:{port}/cluster")["members"]
            except OSError:
                pass
        return []

    def running(self):
        return [each for each in self.members() if each["state"] in ("running", "streaming")]

    def find(self, role):
        found = [each["name"] for each in self.running() if each["role"] == role]
        return found[0] if found else None

    def leader(self):
        return self.find("leader")

    def are_well(self):
        """Whether all run, and one could take over without losing a row."""
        return len(self.running()) == len(MEMBERS) and self.leader() and self.find("sync_standby")

    def connect(self, name=None):
        ports = [self.ports[name]] if name else self.ports.values()
        return psycopg2.connect(
            host=",".join("127.0.0.1" for _ in ports),
            port=",".join(map(str, ports)),
            user="postgres",
            dbname="postgres",
            connect_timeout=2,
            target_session_attrs="any" if name else "read-write",
            options="-c statement_timeout=3000",
        )

    def switch_over(self):
        leader = until("there is a leader", self.leader)
        url = f"http://127.0.0.1:{self.rest[leader]}/switchover"
        request = urllib.request.Request(url, json.dumps({"leader": leader}).encode())
        urllib.request.urlopen(request, timeout=30).read()

    def kill_leader(self):
        """Kills PostgreSQL and its Patroni, as when the machine dies."""
        name = until("there is a leader", self.leader)
        os.killpg(self.agents[name].pid, signal.SIGKILL)
        with open(f"{self.folder}/{name}/postmaster.pid") as file:
            os.kill(int(file.readline()), signal.SIGKILL)
        self.agents[name].wait()
        return name

    def stop(self):
        for name, agent in self.agents.items():
            if agent.poll() is None:
                agent.terminate()
        for agent in self.agents.values():
            agent.wait()


class Writer(threading.Thread):
    """Inserts numbers, and remembers which were acknowledged and when."""

    def __init__(self, servers):
        super().__init__(daemon=True)
        self.servers, self.rows, self.is_over = servers, [], False

    def run(self):
        number, connection = 0, None
        while not self.is_over:
            number += 1
            try:
                connection = connection or self.servers.connect()
                connection.autocommit = True
                connection.cursor().execute("INSERT INTO rows VALUES (%s)", (number,))
                self.rows.append((time.monotonic(), number))
            except psycopg2.Error:
                connection = None
            time.sleep(0.02)

    def lost_rows(self):
        """Stops, and returns the acknowledged rows that the primary lacks."""
        self.is_over = True
        self.join()
        with self.servers.connect() as connection:
            cursor = connection.cursor()
            cursor.execute("SELECT n FROM rows")
            kept = {row[0] for row in cursor}
        return [number for _, number in self.rows if number not in kept]

    def longest_gap(self, since):
        times = [since] + [at for at, _ in self.rows if at > since] + [time.monotonic()]
        return max(later - earlier for earlier, later in zip(times, times[1:]))


class Guard(threading.Thread):
    """Looks for two servers that accept writes."""

    def __init__(self, servers):
        super().__init__(daemon=True)
        self.servers, self.found, self.is_over = servers, 0, False

    def accepts_writes(self, name):
        try:
            cursor = self.servers.connect(name).cursor()
            cursor.execute("SELECT pg_is_in_recovery()")
            return not cursor.fetchone()[0]
        except psycopg2.Error:
            return False

    def run(self):
        while not self.is_over:
            self.found = max(self.found, sum(map(self.accepts_writes, MEMBERS)))
            time.sleep(0.1)


def play(store, servers):
    until("there is a leader", servers.leader)
    until("the table exists", lambda: create_table(servers))
    writer, guard = Writer(servers), Guard(servers)
    writer.start()
    guard.start()

    def step(what, action, end):
        since = time.monotonic()
        result = action()
        time.sleep(3)
        until(f"the servers are well after: {what}", end)
        print(f"{what:<34} {writer.longest_gap(since):5.1f} s without a write", flush=True)
        return result

    until("one server can take over", servers.are_well)
    step("switchover", servers.switch_over, servers.are_well)
    dead = step("kill -9 of the store's leader", store.kill_leader, servers.are_well)
    store.start(dead)

    def is_writable():
        return writer.rows[-1][0] > time.monotonic() - 1

    dead = step("kill -9 of PostgreSQL's leader", servers.kill_leader, is_writable)
    servers.start(dead)
    until("the old leader is back", servers.are_well)
    guard.is_over = True
    guard.join()
    lost = writer.lost_rows()
    print(f"{len(writer.rows)} rows acknowledged, {len(lost)} lost; writable servers at once: {guard.found}")
    return not lost and guard.found == 1


def create_table(servers):
    with servers.connect() as connection:
        connection.cursor().execute("CREATE TABLE rows (n int)")
    return True


def main():
    parser = argparse.ArgumentParser(usage="hack/patroni.py [--etcd | --secure] RKVD")
    store = parser.add_mutually_exclusive_group()
    store.add_argument("--etcd", action="store_true")
    store.add_argument("--secure", action="store_true")
    parser.add_argument("rkvd", nargs="?")
    arguments = parser.parse_args()
    if not arguments.etcd and not arguments.rkvd:
        parser.error("the path of rkvd is missing")
    folder = tempfile.mkdtemp(prefix="rkv-patroni-")
    if os.geteuid() == 0:
        shutil.chown(folder, "postgres", "postgres")
    rkvd = None if arguments.etcd else os.path.abspath(arguments.rkvd)
    store = Store(folder, rkvd, arguments.secure)
    servers = None
    passed = False
    try:
        servers = Servers(folder, store)
        passed = play(store, servers)
    finally:
        if servers:
            servers.stop()
        store.stop()
        if passed:
            shutil.rmtree(folder, ignore_errors=True)
        else:
            print(f"data and logs: {folder}", file=sys.stderr)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
