"""A memory machine with the words `seeded`, `cached`, `generator` and `last` of tests/guests/wasi."""

import functools
import io
import os
import random
import re
import uuid

from componentize_py_types import Ok, Result
from wit_world.imports.types import Applied, Context, Description, Entry, Failure, Outcome

LAST = b""


@functools.cache
def generator() -> random.Random:
    return random.Random(os.urandom(8))


def run(word: bytes) -> bytes:
    match word:
        case b"seeded":
            return f"{uuid.uuid4()} {uuid.UUID(bytes=os.urandom(16))}".encode()
        case b"cached":
            # `re` keeps the patterns that it has compiled.
            return str(sum(bool(re.match(rf"(a|b{{{n}}})+[0-9x-z]*$", "a1")) for n in range(30))).encode()
        case b"generator":
            return str(generator().random()).encode()
    return LAST


class StateMachine:
    def describe(self) -> Description:
        return Description("probe", "python", schema=1, reads_schemas=[1], protocols=[])

    def apply(self, batch: list[Entry]) -> Applied:
        global LAST
        outcomes = []
        for entry in batch:
            LAST = run(entry.command)
            outcomes.append(Outcome(Ok(LAST), events=[]))
        return Applied(outcomes, wake_ms=None)

    def query(self, now: Context, words: list[bytes]) -> list[Result[bytes, Failure]]:
        return [Ok(run(word)) for word in words]


class Snapshot:
    def __init__(self) -> None:
        self.rest = io.BytesIO(LAST)

    def read(self, max_bytes: int) -> bytes:
        return self.rest.read(max(max_bytes, 1))


class Restore:
    def __init__(self, saved: Description) -> None:
        self.saved = b""

    def write(self, chunk: bytes) -> None:
        self.saved += chunk

    @classmethod
    def finish(cls, this: "Restore") -> None:
        global LAST
        LAST = this.saved
