"""A writer and a linearizable reader for each node, and a lease holder that uses any node that answers."""

import itertools
import threading
import time

from hosts import FAILURES, until
from systems import Refused

VALUE_BYTES = 3000
LEASE = 112
# In seconds.
PAUSE, RENEWAL_PAUSE = 0.1, 0.5


def value_of(key):
    return key.ljust(VALUE_BYTES, ".")


class Clients:
    def __init__(self, hosts):
        self.hosts, self.numbers = hosts, itertools.count(1)
        # In seconds. A client then gives up, and sends its next request.
        self.timeout = 1
        self.acknowledged, self.newest_key = {}, None
        # By host: when each successful request began and ended, and the last failure.
        self.writes, self.reads = {host: [] for host in hosts}, {host: [] for host in hosts}
        self.failures = {}
        self.violations = set()
        self.rotation = itertools.cycle(hosts)
        self.lease_host = next(self.rotation)
        self.threads, self.stopped = [], threading.Event()

    def start(self, ttl=5):
        """With `ttl=None` there is no lease holder."""
        jobs = [(PAUSE, action, host) for host in self.hosts for action in (self.write, self.read)]
        if ttl:
            until("a lease is granted", lambda: self.lease_host.request("PUT", f"/leases/{LEASE}?ttl={ttl}s"))
            jobs.append((RENEWAL_PAUSE, self.renew, None))
        self.has_lease = bool(ttl)
        for job in jobs:
            self.threads.append(threading.Thread(target=self.repeat, args=job, daemon=True))
            self.threads[-1].start()
        self.wait_served(self.hosts)

    def repeat(self, pause, action, host):
        while not self.stopped.wait(pause):
            try:
                action(host)
            except FAILURES as failure:
                self.failures[host] = failure

    def write(self, host):
        key, began = f"key-{next(self.numbers):06}", time.monotonic()
        host.request("PUT", f"/keys/{key}", value_of(key), self.timeout)
        self.acknowledged[key] = value_of(key)
        self.newest_key = key
        self.writes[host].append((began, time.monotonic()))

    def read(self, host):
        if not (key := self.newest_key):
            return
        began = time.monotonic()
        status, text = host.send("GET", f"/keys/{key}", timeout=self.timeout)
        if status not in (200, 404):
            raise Refused(f"{host} answers a read with {status} {text}")
        if text != value_of(key):
            self.violations.add(f"a read on {host} has missed the acknowledged write of {key}")
        self.reads[host].append((began, time.monotonic()))

    def renew(self, _):
        """Tries each node once at most."""
        for _ in self.hosts:
            try:
                status, _ = self.lease_host.send("PUT", f"/leases/{LEASE}", timeout=self.timeout)
            except FAILURES:
                status = None
            if status == 404:
                self.violations.add("the renewed lease has expired")
            if status in (200, 404):
                return
            self.lease_host = next(self.rotation)

    def is_served(self, host, since):
        """Whether the node has served a write and a read that began after this time."""
        return all(requests and requests[-1][0] > since for requests in (self.writes[host], self.reads[host]))

    def wait_served(self, hosts):
        now = time.monotonic()
        for host in hosts:

            def is_served(host=host):
                host.assert_running()
                if not self.is_served(host, now):
                    raise Refused(self.failures.get(host))
                return True

            until(f"{host} serves writes and reads", is_served)

    def longest_gap(self, hosts, since):
        """The longest time from then until now in which one of these nodes acknowledged no write."""
        gaps, now = [], time.monotonic()
        for host in hosts:
            times = [since, *(ended for _, ended in list(self.writes[host]) if ended > since), now]
            gaps += [later - earlier for earlier, later in itertools.pairwise(times)]
        return max(gaps)

    def stop(self):
        self.stopped.set()
        while self.threads:
            self.threads.pop().join()

    def finish(self):
        """The end of every test: all nodes are ready, serve requests, and have each acknowledged write and the lease."""
        for host in self.hosts:
            host.wait_ready()
        self.wait_served(self.hosts)
        if self.has_lease:
            status, _ = self.hosts[0].send("GET", f"/leases/{LEASE}")
            assert status != 404, "the renewed lease has expired"
        self.stop()
        assert not self.violations
        for host in self.hosts:
            host.assert_has(self.acknowledged)
