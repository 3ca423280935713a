"""Copies the manual into the source directory of mdBook: `pages.py DIRECTORY`.

The copy keeps the repository's layout, so relative links work as they do on GitHub. Each source
file that a page links to becomes a highlighted page. `docs/README.md` is the table of contents.
"""

import html
import os
import re
import sys
from pathlib import Path

from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, find_lexer_class_for_filename

INDEX = Path("docs/README.md")
# These pages list further pages for contributors, which the index omits.
PARENTS = [Path("ARCHITECTURE.md"), Path("CONTRIBUTING.md"), Path("tests/README.md")]
API_DOCS = {
    Path("docs/reference/python.md"): "../../api/python/starling.html",
    Path("docs/reference/driver.md"): "../../api/rust/starling_driver/index.html",
}
IMAGES = {".png", ".svg"}
# Matches code, which has no links, or the path of a relative link without its anchor.
LINK = re.compile(r"```.*?```|`[^`]*`|(?<=\]\()(?P<path>[^)#:\s]+)(?=[)#])", re.DOTALL)


def resolve(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / link))


def linked_pages(page: Path, text: str) -> list[Path]:
    links = [match["path"] for match in LINK.finditer(text) if match["path"]]
    return [resolve(page, link) for link in links if link.endswith(".md")]


def site_name(path: str) -> str:
    return re.sub(r"\bREADME\.md$", "index.md", path)


class Contents:
    """The lines of mdBook's `SUMMARY.md`, and the pages that they list."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.pages: list[Path] = []
        self.listed = linked_pages(INDEX, INDEX.read_text())
        self.add(Path("README.md"), "")
        self.add(INDEX, "")
        for line in INDEX.read_text().splitlines():
            self.add_index_line(line)

    def add_index_line(self, line: str) -> None:
        """A heading begins a part, a list item is a page, and a table row is a group of pages."""
        pages = linked_pages(INDEX, line)
        if line.startswith("## "):
            self.lines.append(f"\n# {line.removeprefix('## ')}\n")
        elif line.startswith("- "):
            for page in pages:
                self.add(page, "- ")
        elif line.startswith("|") and pages:
            group = line.split("|")[1].strip()
            self.lines.append(f"- [{group[0].upper()}{group[1:]}]()")
            for page in pages:
                self.add(page, "  - ")

    def add(self, page: Path, bullet: str) -> None:
        if page in self.pages:
            return
        text = page.read_text()
        title = text.splitlines()[0].removeprefix("# ")
        self.pages.append(page)
        self.lines.append(f"{bullet}[{title}]({site_name(str(page))})")
        if page in PARENTS:
            # The last mention decides the order, because the list follows the prose.
            last_first = dict.fromkeys(reversed(linked_pages(page, text)))
            for child in reversed(last_first):
                if child not in self.listed:
                    self.add(child, f"  {bullet}")


def source_page(path: Path) -> str:
    """Returns a file as HTML, with GitHub's anchors for lines. A directory shows its names."""
    text = "\n".join(sorted(os.listdir(path))) if path.is_dir() else path.read_text()
    lexer = find_lexer_class_for_filename(path.name) or TextLexer
    formatter = HtmlFormatter(full=True, title=html.escape(str(path)), lineanchors="L")
    page = highlight(text, lexer(), formatter)
    return page.replace('id="L-', 'id="L').replace("charset=None", "charset=utf-8", 1)


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def copy_page(page: Path, pages: list[Path], output: Path) -> None:
    """Copies a page, and the images and source files that it links to."""

    def copy_target(match: re.Match[str]) -> str:
        link = match["path"]
        if not link:
            return match[0]
        target = resolve(page, link)
        if target.is_absolute() or ".." in target.parts or not target.exists():
            sys.exit(f"{page}: the repository has no {link}")
        if target in pages:
            return site_name(link)
        if target.suffix == ".md":
            sys.exit(f"{page}: {target} is not in a list or table of {INDEX}")
        if target.suffix in IMAGES:
            write(output / target, target.read_bytes())
            return link
        write(output / f"{target}.html", source_page(target).encode())
        return os.path.relpath(f"{target}.html", page.parent)

    text = LINK.sub(copy_target, page.read_text())
    if page in API_DOCS:
        note = f"The [API documentation]({API_DOCS[page]}) describes every type and method."
        text = text.replace("\n", f"\n\n{note}\n", 1)
    write(output / site_name(str(page)), text.encode())


def main() -> None:
    output = Path(sys.argv[1])
    contents = Contents()
    write(output / "SUMMARY.md", "\n".join(contents.lines).encode())
    for page in contents.pages:
        copy_page(page, contents.pages, output)


if __name__ == "__main__":
    main()
