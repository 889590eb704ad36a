#!/usr/bin/env python3
"""Prints the licences of all third-party code in rkvd, rkv and the modules in them. Run it in the repository."""

import json
import subprocess
from collections import defaultdict
from pathlib import Path
from urllib.parse import quote

# The packages whose dependencies are shipped, each with the target that it is built for.
WASM = ["--target", "wasm32-unknown-unknown"]
SHIPPED = {"rkvd": [], "rkv": [], "rkv-kv-stored": WASM, "rkv-script": WASM}
NOTICES = ("licen", "copying", "copyright", "notice", "unlicense")
RULE = "=" * 100

HEAD = """rkvd and rkv contain the following third-party code.

The programs of the tarball, the Debian package and the image are linked statically to the GNU C library, which is licensed
under the LGPL-2.1-or-later (its text is below). They contain {package} {version} of Debian. Its source is
the package {source} {source_version}: run `apt-get source {source}={source_version}`, or download it from
https://snapshot.debian.org/package/{source}/{quoted}/

To link the programs to another or a changed GNU C library, install that library as the package {package} on Debian, and
run `hack/release.sh FOLDER` in a checkout of this version of rkv. It builds all files of the release again.

The programs also contain GCC's runtime library (GPL-3.0-or-later WITH GCC-exception-3.1) and Rust's standard library
(MIT OR Apache-2.0).

The image contains Mozilla's CA certificates (MPL-2.0), from Debian's package ca-certificates. Their notice and licence are in
the image, at /usr/share/doc/ca-certificates/copyright. `apt-get source ca-certificates` downloads their source.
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


def head() -> str:
    fields = "--showformat=${Package} ${Version} ${source:Package} ${source:Version}\n"
    shown = subprocess.check_output(["dpkg-query", "--show", fields, "libc6-dev"], text=True)
    package, version, source, source_version = shown.split()[:4]
    return HEAD.format(package=package, version=version, source=source, source_version=source_version, quoted=quote(source_version))


def main() -> None:
    wanted = shipped()
    packages = json.loads(cargo("metadata", "--format-version", "1"))["packages"]
    users: defaultdict[str, list[str]] = defaultdict(list)
    print(head())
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
