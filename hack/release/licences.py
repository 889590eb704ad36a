#!/usr/bin/env python3
"""Prints the licences of all third-party code in rkvd, rkv and the modules in them. Run it in the repository."""

import json
import subprocess
from collections import defaultdict
from pathlib import Path

# The packages whose dependencies are shipped, each with the target that it is built for.
WASM = ["--target", "wasm32-unknown-unknown"]
SHIPPED = {"rkvd": [], "rkv": [], "rkv-kv-stored": WASM, "rkv-script": WASM}
NOTICES = ("licen", "copying", "copyright", "notice", "unlicense")
RULE = "=" * 100

HEAD = """rkvd and rkv contain the following third-party code.

The programs of the tarball and the image are linked statically to the GNU C library, which is licensed under the
LGPL-2.1-or-later, and to GCC's runtime library (GPL-3.0-or-later WITH GCC-exception-3.1). hack/release.sh in the source
of rkv links them again, with any version of these libraries. Rust's standard library is licensed under MIT OR Apache-2.0.
"""


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--quiet"], text=True)


def shipped() -> set[str]:
    """The crates, each as "NAME vVERSION"."""
    crates: set[str] = set()
    for package, target in SHIPPED.items():
        tree = cargo("tree", "-p", package, *target, "--edges", "normal,no-proc-macro", "--prefix", "none")
        crates.update(" ".join(line.split()[:2]) for line in tree.splitlines())
    return crates


def main() -> None:
    wanted = shipped()
    packages = json.loads(cargo("metadata", "--format-version", "1"))["packages"]
    users: defaultdict[str, list[str]] = defaultdict(list)
    print(HEAD)
    for package in sorted(packages, key=lambda package: (package["name"], package["version"])):
        crate = f"{package['name']} v{package['version']}"
        if package["source"] is None or crate not in wanted:
            continue
        print(f"{crate}: {package['license']} {package['repository'] or ''}".rstrip())
        for file in sorted(Path(package["manifest_path"]).parent.rglob("*")):
            if file.is_file() and file.name.lower().startswith(NOTICES) and file.suffix != ".rs":
                users[file.read_text(errors="replace").strip()].append(crate)
    users[Path("/usr/share/common-licenses/LGPL-2.1").read_text().strip()].append("the GNU C library")
    for text, crates in users.items():
        print(f"\n{RULE}\n{', '.join(dict.fromkeys(crates))}\n{RULE}\n\n{text}")


if __name__ == "__main__":
    main()
