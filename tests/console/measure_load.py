"""What the console costs writers: `hack/console.sh measure FOLDER`. It prints, and asserts nothing about time."""

import json
import os
import statistics
from pathlib import Path

from playwright.sync_api import expect
from test_faults import fill_with_a_million

ROUNDS, SECONDS = 9, 5


def test_writes_beside_a_search_and_five_tabs(cluster, consoles):
    fill_with_a_million(cluster)

    def cpu_seconds():
        stats = [
            Path(f"/proc/{it.pid}/stat").read_text().rpartition(")")[2].split() for it in cluster.processes.values()
        ]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def write():
        before = cpu_seconds()
        done = json.loads(cluster.rkv("-o", "json", "bench", "--clients", "64", "--time", f"{SECONDS}s"))
        return done["per_second"], (cpu_seconds() - before) / done["requests"] * 1e6

    def beside_the_console():
        console = consoles()
        base = f"{cluster.url(cluster.leader())}/console/#/"
        for fragment in ["cluster", "keys", "keys?prefix=users/42/", "machines"]:
            tab = console.context.new_page()
            tab.goto(base + fragment)
            expect(tab.get_by_text("Healthy").first).to_be_visible()
        console.page.goto(base + "keys")
        expect(console.row("users/")).to_be_visible()
        # Begins a new search whenever one has ended.
        console.page.evaluate(
            """() => { let round = 0; setInterval(() => {
                if (!document.querySelector("progress")) location.hash = `/keys?search=nowhere${round++}&in=both`;
            }, 500) }"""
        )
        console.page.wait_for_timeout(1500)
        measured = write()
        console.context.close()
        return measured

    rounds = [(write(), beside_the_console()) for _ in range(ROUNDS)]
    for name, measured in zip(["alone", "beside the console"], zip(*rounds, strict=True), strict=True):
        rate, cpu = (statistics.median(column) for column in zip(*measured, strict=True))
        print(f"\n{name:<20} {rate:8.0f} writes a second, {cpu:4.0f} us of the nodes' CPU time for each", end="")
    ratios = sorted(beside[0] / alone[0] for alone, beside in rounds)
    print(f"\nratio: median {statistics.median(ratios):.2f}, from {ratios[0]:.2f} to {ratios[-1]:.2f}")
