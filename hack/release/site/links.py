#!/usr/bin/env python3
"""Fails if a page of a site links a file or an anchor that the site lacks. Links to other sites are not followed.

Usage: hack/release/site/links.py FOLDER
"""

import os
import re
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: set[str] = set()
        self.redirect = ""
        self.feed(file.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(unquote(value))
            elif value and name in ("href", "src"):
                self.links.add(value)
            elif value and tag == "meta" and value.startswith("0;URL="):
                self.redirect = value.removeprefix("0;URL=")


def resolves(site: Path, pages: dict[Path, Page], file: Path, link: str) -> bool:
    url = urlsplit(link)
    # rustdoc asks for the implementors of each trait, but writes that script only if there are any.
    if url.scheme in ("http", "https", "mailto", "data", "javascript") or "/trait.impl/" in url.path:
        return True
    target = Path(os.path.normpath(file.parent / unquote(url.path))) if url.path else file
    if target not in pages:
        return target.is_relative_to(site) and target.is_file()
    if redirect := pages[target].redirect:
        return resolves(site, pages, target, f"{redirect}#{url.fragment}")
    # In rustdoc's view of a source file, `#3-7` is a range of lines.
    anchor = re.sub(r"^(\d+)-\d+$", r"\1", url.fragment) if target.name.endswith(".rs.html") else url.fragment
    return unquote(anchor) in pages[target].anchors


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: hack/release/site/links.py FOLDER")
    site = Path(sys.argv[1]).resolve()
    pages = {file: Page(file) for file in sorted(site.rglob("*.html"))}
    links = [(file, link) for file, page in pages.items() for link in sorted(page.links)]
    broken = [f"{file.relative_to(site)}: {link}" for file, link in links if not resolves(site, pages, file, link)]
    if broken:
        sys.exit("\n".join([*broken, "These links are broken: correct them in the Markdown, or for api/ in the Rust comments."]))
    print(f"{site / 'index.html'}: {len(pages)} pages, {len(links)} links")


if __name__ == "__main__":
    main()
