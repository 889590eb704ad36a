"""Builds disk_shim.c, reads its journal, and discards the pages that a failed sync has dropped.

When a sync fails, Linux marks the dirty pages of the file as clean. Reads still return the new bytes, and later syncs
succeed. The disk keeps the old bytes unless the page is written again, and they reappear once the page is evicted.
A failed sync of a folder only returns the error: no name is lost here.
"""

from collections import namedtuple
from pathlib import Path

from systems import run

PAGE = 4096

Call = namedtuple("Call", "name inode offset failed old_pages path")


def build(folder):
    library = folder / "disk_shim.so"
    run("cc", "-shared", "-fPIC", "-O1", "-Wall", "-o", library, Path(__file__).with_name("disk_shim.c"))
    return library


def read_journal(path):
    calls = []
    with open(path, "rb") as journal:
        # A kill can cut the last record short. That call has had no effect.
        while (line := journal.readline()).endswith(b"\n"):
            name, inode, offset, _, failed, size, file = line.decode().rstrip("\n").split(" ", 6)
            old = journal.read(int(size))
            if len(old) == int(size):
                pages = {(int(offset) + at) // PAGE: old[at : at + PAGE] for at in range(0, len(old), PAGE)}
                calls.append(Call(name, int(inode), int(offset), failed == "1", pages, file))
    return calls


def dropped_pages(calls):
    """By number, the content on the disk of each page that the calls on one file have dropped."""
    dirty, dropped = {}, {}
    for call in calls:
        if call.name == "sync":
            if call.failed:
                dropped |= dirty
            dirty = {}
        elif call.name == "truncate" and not call.failed:
            dirty = {page: old for page, old in dirty.items() if page * PAGE < call.offset}
            dropped = {page: old for page, old in dropped.items() if page * PAGE < call.offset}
        for page, old in call.old_pages.items():
            dirty.setdefault(page, dropped.pop(page, old))
    return dropped


def evict(file, calls):
    """Replaces the dropped pages of the file with their content on the disk. The process must have ended."""
    status = file.stat()
    with open(file, "r+b") as opened:
        for page, old in dropped_pages(call for call in calls if call.inode == status.st_ino).items():
            opened.seek(page * PAGE)
            opened.write(old[: max(0, status.st_size - page * PAGE)])
