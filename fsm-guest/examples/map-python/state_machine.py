"""A map of texts, with the commands `set` and `delete`."""

import io
import json

from componentize_py_types import Err, Ok, Result
from wit_world.imports.types import Applied, Context, Description, Entry, Failure, Outcome

MAP: dict[str, str] = {}


def run(command: bytes) -> Result[bytes, Failure]:
    try:
        match json.loads(command.decode()):
            case {"op": "set", "key": str(key), "value": str(value)}:
                (key + value).encode()  # Refuses half a surrogate pair, which the other languages could not restore.
                MAP[key] = value
                return Ok(b"ok")
            case {"op": "delete", "key": str(key)}:
                MAP.pop(key, None)
                return Ok(b"ok")
    except ValueError:
        pass
    return Err(Failure(1, "expected set or delete"))


class StateMachine:
    def describe(self) -> Description:
        return Description("map", "python", schema=1, reads_schemas=[1], protocols=[])

    def apply(self, batch: list[Entry]) -> Applied:
        return Applied([Outcome(run(entry.command), events=[]) for entry in batch], wake_ms=None)

    def query(self, now: Context, keys: list[bytes]) -> list[Result[bytes, Failure]]:
        values = (MAP.get(key.decode(errors="replace")) for key in keys)
        return [Err(Failure(10, "no such key")) if value is None else Ok(value.encode()) for value in values]


class Snapshot:
    def __init__(self) -> None:
        self.rest = io.BytesIO(json.dumps(MAP, sort_keys=True).encode())

    def read(self, max_bytes: int) -> bytes:
        return self.rest.read(max(max_bytes, 1))


class Restore:
    def __init__(self, saved: Description) -> None:
        self.saved = bytearray()

    def write(self, chunk: bytes) -> None:
        self.saved += chunk

    @classmethod
    def finish(cls, this: "Restore") -> None:
        global MAP
        try:
            MAP = json.loads(this.saved)
        except ValueError:
            raise Err(Failure(4, "not a snapshot of a map")) from None
