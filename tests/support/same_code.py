"""Show that Python files differ only in docstrings and comments.

    python -m tests.support.same_code [PATH ...]                  compares the working tree with HEAD
    python -m tests.support.same_code --commit COMMIT [PATH ...]  compares a commit with its parent

It names each file whose code differs, and exits with 1 if there is one. A file that was added or removed differs.
"""

from __future__ import annotations

import argparse
import ast
import subprocess
import sys
from pathlib import Path


class _WithoutDocstrings(ast.NodeTransformer):
    def visit_Expr(self, node: ast.Expr) -> ast.Expr | None:
        is_string = isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)
        return None if is_string else node


def code_of(source: str) -> str:
    """Return the syntax tree as text, without the statements that are only a string."""
    return ast.dump(_WithoutDocstrings().visit(ast.parse(source)))


def compare(root: Path, commit: str | None, paths: list[str]) -> dict[str, bool]:
    """Return whether each changed Python file has the same code. Without a commit, use the working tree."""

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=root, encoding="utf-8")

    def is_same(path: str) -> bool:
        after = git("show", f"{commit}:{path}") if commit else (root / path).read_text(encoding="utf-8")
        return code_of(git("show", f"{revisions[0]}:{path}")) == code_of(after)

    revisions = [f"{commit}^", commit] if commit else ["HEAD"]
    fields = git("diff", "--name-status", "--no-renames", "-z", *revisions, "--", *paths).split("\0")[:-1]
    statuses = dict(zip(fields[1::2], fields[::2], strict=True))
    if not commit:
        untracked = git("ls-files", "--others", "--exclude-standard", "-z", "--", *paths).split("\0")
        statuses |= dict.fromkeys(untracked, "A")
    return {
        path: status == "M" and is_same(path) for path, status in statuses.items() if path.endswith(".py")
    }


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--commit", help="compare this commit with its parent")
    parser.add_argument("paths", nargs="*", help="files or folders, relative to the repository's root")
    options = parser.parse_args()
    same = compare(Path(__file__).parents[2], options.commit, options.paths)
    different = [path for path, is_same in same.items() if not is_same]
    for path in different:
        print(f"{path}: the code differs")
    print(f"{len(same) - len(different)} of {len(same)} changed Python files have the same code")
    return 1 if different else 0


if __name__ == "__main__":
    sys.exit(main())
