"""The Git repository in the agent's directory."""

import asyncio
import functools
import os
import re
import subprocess
import tempfile
from pathlib import Path

import prism

PATH = Path(os.environ["PRISM_AGENT_DIR"], "repo")
BASE = "refs/prism/base"
AUTHOR = ("--config=user.name=Coding agent", "--config=user.email=agent@localhost")


async def git(*arguments: str, **env: str) -> bytes:
    done = await asyncio.to_thread(
        subprocess.run, ["git", *arguments], env=os.environ | env, capture_output=True
    )
    if done.returncode:
        raise RuntimeError(done.stderr.decode(errors="replace"))
    return done.stdout


@prism.step(on_crash="retry", on_exhausted="raise", writes=True)
async def clone(source: str) -> None:
    """Clone the repository, unless an earlier turn has."""
    if not PATH.exists():
        await git("clone", *AUTHOR, "--", source, str(PATH))
        await git("-C", str(PATH), "update-ref", BASE, "HEAD")


async def submodules(commit: str) -> set[str]:
    entries = (await git("-C", str(PATH), "ls-tree", "-rz", commit)).split(b"\0")
    return {os.fsdecode(entry.partition(b"\t")[2]) for entry in entries if entry.startswith(b"160000 ")}


async def stage_all(index: str) -> None:
    """Stage all files, including those of nested repositories, which project generators often create."""
    run = functools.partial(git, "-C", str(PATH), GIT_INDEX_FILE=index)
    await run("read-tree", "HEAD")
    # A commit records a nested repository as a submodule, whose patch would have none of its files.
    for path in await submodules("HEAD") - await submodules(BASE):
        await run("update-index", "--force-remove", "--", path)
    empty = (await run("hash-object", "-w", os.devnull)).decode().strip()
    while True:
        untracked = (await run("ls-files", "-z", "--others", "--exclude-standard")).split(b"\0")
        if not (nested := [os.fsdecode(path) for path in untracked if path.endswith(b"/")]):
            break
        # Git enters a directory that has an index entry. `add` removes the entry again.
        for directory in nested:
            await run(
                "update-index", "--add", "--replace", "--cacheinfo", f"100644,{empty},{directory}.nested"
            )
    await run("add", "--all")


async def file_patches(repository: Path, base: str, index: str) -> list[bytes]:
    patch = await git("-C", str(repository), "diff", "--cached", "--binary", base, GIT_INDEX_FILE=index)
    return re.split(rb"(?m)^(?=diff --git )", patch)


@prism.step(on_crash="retry", on_exhausted="raise", writes=True)
async def diff() -> str:
    # A separate index includes new files, and leaves the agent's staged changes alone.
    with tempfile.TemporaryDirectory() as scratch:
        index, view = f"{scratch}/index", Path(scratch, "view")
        await stage_all(index)
        base = (await git("-C", str(PATH), "rev-parse", BASE)).decode().strip()
        await git("clone", "--bare", "--shared", str(PATH), str(view))
        parts = await file_patches(view, base, index)
        if not all(map(is_utf8, parts)):
            # A reply must be UTF-8, so a file in another encoding gets a binary patch.
            (view / "info").mkdir(exist_ok=True)
            (view / "info/attributes").write_text("* -diff\n")
            binary = await file_patches(view, base, index)
            parts = [text if is_utf8(text) else other for text, other in zip(parts, binary)]
    return b"".join(parts).decode()


def is_utf8(data: bytes) -> bool:
    return data.decode(errors="ignore").encode() == data
