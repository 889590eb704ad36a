"""A ledger in PostgreSQL: a primary and two standbys, of which one must have each commit on its disk."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path

from nodes import cpu_seconds, free_ports

PROGRAMS = Path("/usr/lib/postgresql/15/bin")
# pgbench prepares each statement of a pipeline for each client, one at a time, and meanwhile sends nothing else.
PREPARATION_SECONDS = 10

# The rules of fsm-guest/examples/ledger. Both rows are changed in the order of their names, or transfers would deadlock.
SCHEMA = """
CREATE TABLE accounts (name text PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0)) WITH (fillfactor = 70);
INSERT INTO accounts SELECT number::text, {balance} FROM generate_series(1, {accounts}) AS number;
CREATE FUNCTION transfer(payer text, payee text, amount bigint, OUT one bigint, OUT other bigint) AS $$
DECLARE
    change bigint := CASE WHEN payer < payee THEN -amount ELSE amount END;
BEGIN
    IF amount < 1 OR payer = payee THEN RAISE 'not a transfer'; END IF;
    UPDATE accounts SET balance = balance + change WHERE name = least(payer, payee) RETURNING balance INTO STRICT one;
    UPDATE accounts SET balance = balance - change WHERE name = greatest(payer, payee) RETURNING balance INTO STRICT other;
END $$ LANGUAGE plpgsql;
ANALYZE accounts;
"""

TRANSFER = r"""
\set to random(1, :payees)
\set from (:to + random(1, :accounts - 1) - 1) % :accounts + 1
SELECT * FROM transfer(:from, :to, 1);
"""


def script_of(calls: int) -> str:
    """One transfer, or a pipeline. Without its commits, a pipeline would be a single transaction."""
    if calls == 1:
        return TRANSFER
    return "\\startpipeline\nBEGIN;" + "COMMIT AND CHAIN;".join([TRANSFER] * calls) + "COMMIT;\n\\endpipeline\n"


def in_steady_state(log: list[list[int]]) -> tuple[float, list[int]]:
    """The scripts per second and their latencies in µs, from when all clients have run their first script until one has stopped."""
    ends: dict[int, list[int]] = {}
    spans = []
    for client, _, micros, _, seconds, fraction in log:
        end = seconds * 1_000_000 + fraction
        ends.setdefault(client, []).append(end)
        spans.append((end - micros, end))
    start, stop = max(map(min, ends.values())), min(map(max, ends.values()))
    if stop <= start:
        raise RuntimeError("PostgreSQL needs longer turns for its pipelines: pass more SECONDS")
    spans = [(begin, end) for begin, end in spans if end > start and begin < stop]
    scripts = sum((min(end, stop) - max(begin, start)) / (end - begin) for begin, end in spans)
    return scripts / (stop - start) * 1e6, [end - begin for begin, end in spans]


class Postgres:
    """Three servers on this machine. PostgreSQL refuses to run as root, so root runs them as `postgres`."""

    def __init__(self, folder: str) -> None:
        self.folder, self.ports = Path(folder), free_ports(3)
        self.user = "postgres" if os.geteuid() == 0 else None
        self.servers: list[subprocess.Popen[bytes]] = []
        self.primary = ["--host", "127.0.0.1", "--port", str(self.ports[0]), "--username", "bench"]
        if self.user:
            shutil.chown(folder, self.user)

    def run(self, program: str, *arguments: str, script: str = "") -> str:
        command = [str(PROGRAMS / program), *arguments]
        return subprocess.check_output(command, input=script, text=True, user=self.user, cwd=self.folder)

    def sql(self, script: str) -> str:
        flags = ["--quiet", "--no-align", "--tuples-only", "--no-psqlrc", "--set", "ON_ERROR_STOP=1"]
        return self.run("psql", *self.primary, *flags, "postgres", script=script).strip()

    def start(self, accounts: int, balance: int) -> None:
        self.run("initdb", "--pgdata", "0", "--username", "bench", "--auth", "trust", "--locale", "C")
        for number, port in enumerate(self.ports):
            if number > 0:
                self.run("pg_basebackup", *self.primary, "--pgdata", str(number), "--write-recovery-conf", "-c", "fast")
            command = [str(PROGRAMS / "postgres"), "-D", str(number), "-h", "127.0.0.1", "-p", str(port), "-k", ""]
            command += ["-c", "synchronous_standby_names=ANY 1 (*)", "-c", "log_min_messages=fatal"]
            # Otherwise each statement of a pipeline would be planned anew for its first five runs.
            command += ["-c", "plan_cache_mode=force_generic_plan"]
            self.servers.append(subprocess.Popen(command, user=self.user, cwd=self.folder, stderr=subprocess.DEVNULL))
            ready = [str(PROGRAMS / "pg_isready"), "--quiet", "--host", "127.0.0.1", "--port", str(port)]
            while subprocess.call(ready) != 0:
                assert self.servers[-1].poll() is None, "PostgreSQL did not start"
                time.sleep(0.2)
        while self.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") != "2":
            time.sleep(0.2)
        self.sql(SCHEMA.format(accounts=accounts, balance=balance))

    def transfers(self, accounts: int, payees: int, clients: int, seconds: int, calls: int) -> dict[str, float]:
        """The number of transfers, their rate per second, and the 99th percentile of the latency of `calls` pipelined transfers."""
        seconds += PREPARATION_SECONDS if calls > 1 else 0
        flags = ["--no-vacuum", "--protocol", "prepared", "--client", str(clients), "--time", str(seconds)]
        flags += ["--define", f"accounts={accounts}", "--define", f"payees={payees}", "--file", "-"]
        flags += ["--log", "--sampling-rate", "1" if calls > 1 else "0.2"]
        report = self.run("pgbench", *self.primary, *flags, "postgres", script=script_of(calls))
        rate = re.search(r"^tps = ([\d.]+)", report, re.MULTILINE)
        count = re.search(r"actually processed: (\d+)", report)
        assert rate and count and "failed transactions: 0 " in report, report
        (log,) = self.folder.glob("pgbench_log.*")
        rows = [list(map(int, line.split())) for line in log.read_text(encoding="ascii").splitlines()]
        log.unlink()
        scripts, micros = in_steady_state(rows) if calls > 1 else (float(rate[1]), [row[2] for row in rows])
        return {"requests": calls * int(count[1]), "rate": calls * scripts, "p99_ms": sorted(micros)[(len(micros) - 1) * 99 // 100] / 1e3}

    def cpu_seconds(self) -> list[float]:
        """The CPU time of each server with its processes, the primary first. Waits until the clients' processes have ended."""
        deadline = time.monotonic() + 60
        while self.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'") != "0":
            if time.monotonic() > deadline:
                raise TimeoutError("pgbench still has connections after 60 s: end it, and run the benchmark again")
            time.sleep(0.05)
        return [cpu_seconds(server.pid) for server in self.servers]

    def stop(self) -> None:
        for server in self.servers:
            # An immediate shutdown, which also ends its children.
            server.send_signal(3)
            server.wait()
