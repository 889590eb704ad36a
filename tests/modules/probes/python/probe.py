"""tests/modules/wasi.rs explains the commands."""

import random
import secrets
import socket
import time

from componentize_py_types import Err
from wit_world.exports.machine import Done
from wit_world.imports import state
from wit_world.imports.types import Description, Failure


def succeeds(action):
    try:
        action()
    except OSError:
        return "false"
    return "true"


def connect(address):
    host, port = address.split(":")
    socket.socket().connect((host, int(port)))


def observe(word, argument):
    match word:
        case b"clock":
            return time.time_ns() // 1_000_000
        case b"random":
            return secrets.token_hex(16)
        case b"generator":
            return random.getrandbits(64)
        case b"order":
            return list(set("abcdefghi"))
        case b"print":
            print("printed", argument)
            return "done"
        case b"file":
            return succeeds(lambda: open(argument, "w").close())
        case b"socket":
            return succeeds(lambda: connect(argument))
        case b"fail":
            raise RuntimeError(f"failed {argument}")
    raise Err(Failure(1, "unknown"))


class Machine:
    def describe(self):
        return Description("probe", "python", 1, [1], [])

    def adopt(self, now, before):
        pass

    def apply(self, now, command):
        word, _, argument = command.partition(b" ")
        seen = str(observe(word, argument.decode(errors="replace"))).encode()
        state.set(word, seen)
        return Done(seen, [])

    def wake(self, now, traps):
        return []

    def query(self, now, request):
        return state.get(request) or b""
