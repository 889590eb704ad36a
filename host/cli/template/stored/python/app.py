"""A stored machine in which owners claim names for some time.

The host keeps the pairs, and undoes the writes of a call that is refused or raises an exception.
Keep nothing in global variables. Import at the top: the build includes only modules that are loaded by then.

    claim/NAME        the owner and the end of a claim, as JSON
    owner/OWNER/NAME  the index by owner
    ends/TIME/NAME    the index by end, for the timer
"""

import json
import re
from collections.abc import Iterator

from componentize_py_types import Err
from wit_world.exports.machine import Done
from wit_world.imports import state
from wit_world.imports.types import Context, Description, Event, Failure

MALFORMED, TAKEN = 1, 10
WORD = re.compile(r"[A-Za-z0-9_.-]{1,100}")
MAX_SECONDS = 365 * 24 * 3600
ENDED_PER_WAKE = 100


def keys_below(prefix: str) -> Iterator[str]:
    """The rest of each key that begins with the prefix, in order."""
    start, more = prefix.encode(), True
    while more:
        page = state.scan(state.Span(start, prefix.encode() + b"\xff"), False, 100, 1 << 20)
        for key, _ in page.pairs:
            yield key.decode().removeprefix(prefix)
            start = key + b"\0"
        more = page.more


def index_keys(name: str, owner: str, ends_ms: int) -> list[bytes]:
    return [f"owner/{owner}/{name}".encode(), f"ends/{ends_ms:020}/{name}".encode()]


def claim(now: Context, name: str, owner: str, seconds: int) -> None:
    old = state.get(f"claim/{name}".encode())
    if old is not None and (holder := json.loads(old)["owner"]) != owner:
        raise Err(Failure(TAKEN, f"{name} belongs to {holder}"))
    release(name)
    ends_ms = now.steady_ms + seconds * 1000
    state.set(f"claim/{name}".encode(), json.dumps({"owner": owner, "ends_ms": ends_ms}).encode())
    for key in index_keys(name, owner, ends_ms):
        state.set(key, b"")


def release(name: str) -> None:
    old = state.get(f"claim/{name}".encode())
    if old is not None:
        row = json.loads(old)
        for key in [f"claim/{name}".encode(), *index_keys(name, row["owner"], row["ends_ms"])]:
            state.delete(key)


def next_end() -> tuple[int, str] | None:
    page = state.scan(state.Span(b"ends/", b"ends/\xff"), False, 1, 1 << 10)
    for key, _ in page.pairs:
        _, time, name = key.decode().split("/")
        return int(time), name
    return None


def set_timer() -> None:
    end = next_end()
    state.wake_at(None if end is None else end[0])


def parse(command: bytes) -> object:
    try:
        return json.loads(command.decode())
    except ValueError:
        return None


class Machine:
    def describe(self) -> Description:
        return Description("claims", "1.0.0", schema=1, reads_schemas=[1], protocols=[])

    def adopt(self, now: Context, before: Description | None) -> None:
        """Runs when this module takes over the pairs. Convert them here if their format has changed."""
        if before is not None and before.name != self.describe().name:
            raise Err(Failure(MALFORMED, f"these are the pairs of {before.name}"))

    def apply(self, now: Context, command: bytes) -> Done:
        match parse(command):
            case {"op": "claim", "name": str(name), "owner": str(owner), "seconds": int(seconds)} if (
                WORD.fullmatch(name) and WORD.fullmatch(owner) and 0 < seconds <= MAX_SECONDS
            ):
                claim(now, name, owner, seconds)
                answer = {"name": name, "owner": owner}
            case {"op": "release", "name": str(name)} if WORD.fullmatch(name):
                release(name)
                answer = {"name": name}
            case _:
                raise Err(Failure(MALFORMED, "expected claim with name, owner and seconds, or release with name"))
        set_timer()
        return Done(json.dumps(answer).encode(), events=[])

    def wake(self, now: Context, traps: int) -> list[Event]:
        """Runs at the time of `wake_at`. Other calls wait meanwhile, so it ends a bounded number of claims."""
        events: list[Event] = []
        while len(events) < ENDED_PER_WAKE and (end := next_end()) and end[0] <= now.steady_ms:
            release(end[1])
            events.append(Event(end[1].encode(), b"ended"))
        set_timer()
        return events

    def query(self, now: Context, request: bytes) -> bytes:
        """Lists the names of the owner in the request."""
        owner = request.decode(errors="replace")
        if not WORD.fullmatch(owner):
            raise Err(Failure(MALFORMED, "expected the name of an owner"))
        return json.dumps(list(keys_below(f"owner/{owner}/"))).encode()
