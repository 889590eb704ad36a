"""What a node writes to: a volume that can be frozen, and a standard error that can be blocked."""

import contextlib
import fcntl
import os
import select
import subprocess
import threading

from hosts import until
from systems import ENVIRONMENT, run

# The image is sparse.
VOLUME_BYTES = 2 << 30
PIPE_BYTES = 8192
# Thaws at the end of its input, so also if the test is killed. A process that waits for a frozen volume ignores SIGKILL.
FREEZE = 'fsfreeze --freeze "$0" && { trap "" PIPE; echo frozen; read -r _; fsfreeze --unfreeze "$0"; }'


class Volume:
    def __init__(self, path):
        self.path, self.image = path, path.with_suffix(".ext4")
        path.mkdir()
        with open(self.image, "wb") as image:
            image.truncate(VOLUME_BYTES)
        run("mkfs.ext4", "-q", "-E", "lazy_journal_init=1,nodiscard", self.image)
        run("mount", "-o", "loop,noinit_itable", self.image, path)

    @contextlib.contextmanager
    def frozen(self):
        # Given an ordinary folder, fsfreeze would freeze the file system of the machine.
        assert self.path.is_mount()
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(
            ["sh", "-c", FREEZE, self.path], env=ENVIRONMENT, start_new_session=True, **pipes
        ) as shell:
            assert shell.stdout.readline() == b"frozen\n"
            yield
        assert shell.returncode == 0, f"{self.path} is still frozen"

    def close(self):
        run("umount", self.path)
        self.image.unlink()


class LogPipe:
    """A pipe whose content is copied to a file."""

    def __init__(self, path):
        self.path, self.is_read = path, threading.Event()
        self.reader, self.writer = os.pipe()
        fcntl.fcntl(self.writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        path.touch()
        self.is_read.set()
        self.thread = threading.Thread(target=self.copy, daemon=True)
        self.thread.start()

    def copy(self):
        with open(self.path, "ab", buffering=0) as file:
            while self.is_read.wait() and (data := os.read(self.reader, PIPE_BYTES)):
                file.write(data)

    @contextlib.contextmanager
    def blocked(self):
        self.is_read.clear()
        try:
            until("the pipe is full", lambda: not select.select([], [self.writer], [], 0)[1])
            yield
        finally:
            self.is_read.set()

    def close(self):
        os.close(self.writer)
        self.thread.join()
        os.close(self.reader)
