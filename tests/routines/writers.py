"""Clients that write through every running host, and record each acknowledged write."""

import itertools
import threading

from hosts import FAILURES, encoded, until
from systems import Refused

PREFIX = "app/"
# Each value begins with this text.
MARK = "the secret value of"
# In seconds. A write that takes longer has an unknown outcome, and the writer goes on to a new key.
WRITE_TIMEOUT = 2
PAUSE = 0.05


class Writers:
    def __init__(self, cluster):
        self.cluster, self.numbers = cluster, itertools.count(1)
        # The revision and the encoded value of each acknowledged key.
        self.acknowledged = {}
        self.first_acknowledged = threading.Event()
        # By host: the number of the last acknowledged write, the last failure, and the token.
        self.newest, self.failures, self.tokens = {}, {}, {}
        # The fields of a login. As etcd's clients do, a writer logs in again after a refusal.
        self.login = None
        self.threads, self.stopped = {}, threading.Event()

    def put(self, endpoint, padding=0, **options):
        """Writes a new key once, and returns its number. A failure raises an exception."""
        number = next(self.numbers)
        key = f"{PREFIX}{number:06}"
        fields = {"key": encoded(key), "value": encoded(f"{MARK} {key}" + "." * padding)}
        answer = endpoint.call("kv/put", fields, token=self.tokens.get(endpoint), **options)
        self.acknowledged[key] = (int(answer["header"]["revision"]), fields["value"])
        self.first_acknowledged.set()
        return number

    def write(self, host):
        try:
            self.newest[host] = self.put(host, timeout=WRITE_TIMEOUT)
        except Refused as refusal:
            self.failures[host] = refusal
            if self.login:
                self.tokens[host] = host.call("auth/authenticate", self.login)["token"]

    def keep_writing(self, host):
        while not self.stopped.wait(PAUSE):
            try:
                if host.process:
                    self.write(host)
            except FAILURES as failure:
                self.failures[host] = failure

    def start(self):
        """Gives each host a writer, unless it has one."""
        self.stopped.clear()
        for host in self.cluster.hosts:
            if host not in self.threads:
                self.threads[host] = threading.Thread(target=self.keep_writing, args=(host,), daemon=True)
                self.threads[host].start()

    def stop(self):
        self.stopped.set()
        while self.threads:
            self.threads.popitem()[1].join()

    def assert_served(self, hosts=None):
        """Waits until each of these hosts, or each running host, has acknowledged a write that begins after this call."""
        self.start()
        now = next(self.numbers)
        for host in hosts or self.cluster.running():

            def has_written(host=host):
                host.assert_running()
                if self.newest.get(host, 0) < now:
                    raise Refused(self.failures.get(host))
                return True

            until(f"{host} acknowledges a write", has_written)

    def assert_kept_by(self, host):
        acknowledged = dict(self.acknowledged)
        assert acknowledged
        pairs = host.json("get", PREFIX, "--prefix").get("kvs", [])
        stored = {pair["key"]: (pair["mod_revision"], pair["value"]) for pair in pairs}
        lost = [key for key, write in acknowledged.items() if stored.get(encoded(key)) != write]
        assert not lost, f"{host} has lost or changed {len(lost)} of {len(acknowledged)} acknowledged writes"

    def finish(self):
        """The end of every routine: each running host serves writes, and has all acknowledged writes."""
        self.assert_served()
        self.stop()
        for host in self.cluster.running():
            self.assert_kept_by(host)
