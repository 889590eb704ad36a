"""An operator who runs `rkv status` again and again."""

import re
import threading
import time

# In seconds.
PAUSE = 0.5


def names(status, host, cause=""):
    """Whether a warning names the node and the cause. Without a cause, a row that calls the node unreachable also counts."""
    warnings = [line for line in status.splitlines() if line.startswith("warning:")]
    if any(re.search(rf"\b{host}\b", line) and cause in line for line in warnings):
        return True
    return not cause and bool(re.search(rf"^{host.number}\t.*\t(silent|unreachable)\b", status, re.MULTILINE))


class Observer:
    def __init__(self, hosts):
        # By host: when each output was complete, and its text.
        self.outputs = {host: [] for host in hosts}
        self.stopped = threading.Event()
        self.threads = [threading.Thread(target=self.observe, args=(host,), daemon=True) for host in hosts]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        for thread in self.threads:
            thread.join()
        # pytest shows this output only after a failure.
        for host in self.outputs:
            print(f"--- the last `rkv status` of {host}", self.last(host), sep="\n")

    def observe(self, host):
        while not self.stopped.wait(PAUSE):
            status = host.status()
            self.outputs[host].append((time.monotonic(), status))

    def last(self, host):
        return self.outputs[host][-1][1] if self.outputs[host] else ""

    def all(self):
        return sorted(output for outputs in self.outputs.values() for output in list(outputs))

    def first_naming(self, host, cause=""):
        return next((when for when, status in self.all() if names(status, host, cause)), None)

    def assert_no_advice_to_recover(self):
        advice = [status for _, status in self.all() if "recover" in status]
        assert not advice, f"`rkv status` mentions recovery while all processes run:\n{advice[0]}"
