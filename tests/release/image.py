#!/usr/bin/python3 -B
"""Builds the images as hack/release.sh does, unpacks their archive, and runs a node in it.

Usage: tests/release/image.py RKVD
Needs root, and `hack/setup.sh --helm`. `rkv` has to be beside the daemon.
"""

import hashlib
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "kubernetes"))
from containers import TAG, Image
from plane import isolate, run, until

SECOND = 10**9
ADVERTISED = ["--raft-advertise-addr=127.0.0.1:10001", "--server-advertise-addr=127.0.0.1:10002"]
CONFIG = {
    "Env": [
        "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        "RKV_DATA_DIR=/data",
        "RKV_RAFT_ADDR=0.0.0.0:10001",
        "RKV_SERVER_ADDR=0.0.0.0:10002",
    ],
    "Volumes": {"/data": {}},
    "ExposedPorts": {"10001/tcp": {}, "10002/tcp": {}},
    "Healthcheck": {"Test": ["CMD", "/usr/bin/rkvd", "health"], "Interval": 5 * SECOND, "Timeout": 3 * SECOND, "StartPeriod": 30 * SECOND},
    "Entrypoint": ["/usr/bin/rkvd"],
    "Cmd": None,
}


def check_archive(image, folder):
    for entry, (tag, user) in zip(image.manifest, [(TAG, "10001:10001"), (f"{TAG}-root", "0:0")], strict=True):
        assert entry["RepoTags"] == [f"docker.io/library/{tag}"], entry
        assert entry["Layers"] == image.manifest[0]["Layers"], entry
        found = json.loads((folder / entry["Config"]).read_text())
        assert {key: found["config"].get(key) or None for key in [*CONFIG, "User"]} == CONFIG | {"User": user}, found
        # `docker load` refuses layers that do not have these digests.
        digests = [f"sha256:{hashlib.sha256((folder / layer).read_bytes()).hexdigest()}" for layer in entry["Layers"]]
        assert found["rootfs"]["diff_ids"] == digests, found
    owned = run("find", image.root, "(", "!", "-uid", "0", "-o", "!", "-gid", "0", ")", "-printf", "%P %U:%G\n")
    assert owned == "data 10001:10001\n", owned


def check_files(image):
    assert (image.root / "tmp").stat().st_mode & 0o7777 == 0o1777
    # Exactly the public CAs: none that the administrator of this machine has added.
    public = sorted(file.read_text().strip() for file in Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    bundle = (image.root / "etc/ssl/certs/ca-certificates.crt").read_text()
    assert public and sorted(re.findall(r"^-----BEGIN.*?END CERTIFICATE-----$", bundle, re.DOTALL | re.MULTILINE)) == public
    assert "Mozilla Public License" in (image.root / "usr/share/doc/ca-certificates/copyright").read_text()


def check_node(image, folder):
    # Like a new volume, it has the owner of the folder in the image.
    volume = (image.root / "data").rename(folder / "volume")
    launcher = image.launcher(image.config["User"], [(volume, "/data", "rw")])
    health = [*launcher, *image.config["Healthcheck"]["Test"][1:]]
    assert subprocess.run(health, capture_output=True, check=False).returncode == 1, "healthy without a node"
    with subprocess.Popen([*launcher, *image.config["Entrypoint"], "--id=1", "--insecure", *ADVERTISED]) as node:
        try:
            until("the node is healthy", lambda: node.poll() is not None or run(*health) is not None)
            assert node.poll() is None, "the node has ended"
            run(*launcher, "rkv", "put", "key", "value")
            assert run(*launcher, "rkv", "get", "key") == "value"
            assert (volume / "log.wal").stat().st_uid == 10001
            node.terminate()
            assert node.wait(30) == 0
        finally:
            node.kill()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    isolate()
    with tempfile.TemporaryDirectory(prefix="rkv-image-") as folder:
        image = Image(Path(sys.argv[1]).absolute(), Path(folder))
        check_archive(image, Path(folder))
        check_files(image)
        check_node(image, Path(folder))
