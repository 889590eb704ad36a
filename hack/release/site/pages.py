#!/usr/bin/env python3
"""Writes the sources of the site for mdBook. Run it in the root of the repository.

Usage: hack/release/site/pages.py FOLDER

docs/README.md is the table of contents: each `## ` heading is a part, and the first link of a list item or of a table row is
a page. Whatever else a page links becomes a page too, so that the site needs no repository. Markdown keeps its path, and other
files and folders are shown below source/.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

FRONT = Path("README.md")
CONTENTS = Path("docs/README.md")
IMAGES = {".png", ".svg", ".jpg"}
# A link to one of these files leads to the rustdoc that site.sh builds.
CRATES = {
    Path("fsm-guest/tables/src/lib.rs"): "rkv_tables",
    Path("fsm-guest/sdk/src/lib.rs"): "rkv_fsm",
    Path("host/client/src/lib.rs"): "rkv_client",
}
API = """# Rust API

| crate | for |
| --- | --- |
| [`rkv_tables`](rkv_tables/index.html) | services with tables |
| [`rkv_fsm`](rkv_fsm/index.html) | state machines without tables |
| [`rkv_client`](rkv_client/index.html) | programs that call a cluster |
"""

# Code is matched first, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(r"(?P<ticks>`+).*?(?<!`)(?P=ticks)(?!`)|\]\((?P<path>[^)#:]+)(?P<anchor>#[^)]*)?\)", re.DOTALL)
ENTRY = re.compile(r"(?P<indent> *)(?:[-*|]|\d+\.) [^[]*\[(?P<title>[^]]+)\]\((?P<path>[^)#:]+\.md)\)")


def resolve(folder: Path, link: str) -> Path:
    return Path(os.path.normpath(folder / link))


def place_of(path: Path) -> Path:
    """Where a file or a folder of the repository is in the book."""
    if path in CRATES:
        return Path("api", CRATES[path], "index.html")
    return path if path.suffix in {".md", *IMAGES} else Path("source", f"{path}.md")


def markdown_of(path: Path) -> str:
    """The page of a file or a folder. Its links are relative to that folder, or to the folder of the file."""
    if path.is_dir():
        readme = path / "README.md"
        files = subprocess.check_output(["git", "ls-files"], cwd=path, text=True).splitlines()
        head = readme.read_text() if readme.exists() else f"# `{path}`\n"
        return head + "\n## Files\n\n" + "".join(f"- [`{file}`]({file})\n" for file in files if file != readme.name)
    text = path.read_text()
    if path.suffix == ".md":
        return text
    fence = max(["``", *re.findall("`+", text)], key=len) + "`"
    language = {".rs": "rust", "": "text"}.get(path.suffix, path.suffix[1:])
    return f"# `{path}`\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n"


def write_page(path: Path, book: Path) -> list[Path]:
    """Returns the files and folders that the page links."""
    place, linked = place_of(path), []

    def relink(match: re.Match[str]) -> str:
        if match["path"] is None:
            return match[0]
        target = resolve(path if path.is_dir() else path.parent, match["path"])
        if not target.exists() or target.is_absolute() or ".." in target.parts:
            sys.exit(f"{path} links {match['path']}, which is not in the repository: correct the link")
        linked.append(target)
        return f"]({os.path.relpath(place_of(target), place.parent)}{match['anchor'] or ''})"

    (book / place).parent.mkdir(parents=True, exist_ok=True)
    if path.suffix in IMAGES:
        shutil.copyfile(path, book / place)
    else:
        (book / place).write_text(CODE_OR_LINK.sub(relink, markdown_of(path)))
    return linked


def write_pages(book: Path) -> set[Path]:
    """Writes all that can be reached from the front page and the contents, and returns it."""
    found = {FRONT, CONTENTS}
    waiting = list(found)
    while waiting:
        new = set(write_page(waiting.pop(), book)) - found - CRATES.keys()
        found |= new
        waiting += new
    return found


def read_contents() -> tuple[list[str], set[Path]]:
    """The parts of the manual as lines of SUMMARY.md, and their pages."""
    # mdBook copies the first page to index.html, so that page must be in the root.
    lines, listed = [f"[rkv]({FRONT})", f"[Contents]({CONTENTS})"], {FRONT, CONTENTS}
    for line in CONTENTS.read_text().splitlines():
        if line.startswith("## "):
            lines.append(f"\n{line[1:]}\n")
        elif (entry := ENTRY.match(line)) and (page := resolve(CONTENTS.parent, entry["path"])) != FRONT:
            if page in listed:
                sys.exit(f"{CONTENTS} lists {page} twice: remove one entry")
            listed.add(page)
            lines.append(f"{entry['indent']}- [{entry['title']}]({page})")
    if missing := sorted(map(str, set(CONTENTS.parent.rglob("*.md")) - listed)):
        sys.exit(f"{CONTENTS} lacks {', '.join(missing)}: make each the first link of a list item or of a table row")
    return lines, listed


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: hack/release/site/pages.py FOLDER")
    book = Path(sys.argv[1])
    summary, listed = read_contents()
    others = {path for path in write_pages(book) - listed if path.suffix not in IMAGES}
    top_level = others & set(Path().glob("*.md"))
    (book / "api").mkdir()
    (book / "api/index.md").write_text(API)
    links = [f"- [{path}]({place_of(path)})" for path in sorted(others - top_level)]
    (book / "files.md").write_text("\n".join(["# Linked files\n\nThe manual links these files of the repository.\n", *links]))
    summary += ["\n# The project\n", *(f"- [{path.stem.title()}]({path})" for path in sorted(top_level))]
    summary += ["- [Rust API](api/index.md)", "- [Linked files](files.md)", *(f"  {link}" for link in links)]
    (book / "SUMMARY.md").write_text("\n".join(summary) + "\n")


if __name__ == "__main__":
    main()
