"""The Git repository in the agent's directory."""

import asyncio
import os
import subprocess
import tempfile
from pathlib import Path

import prism

PATH = Path(os.environ["PRISM_AGENT_DIR"], "repo")
BASE = "refs/prism/base"


async def git(*arguments: str, **env: str) -> str:
    done = await asyncio.to_thread(
        subprocess.run, ["git", *arguments], env=os.environ | env, capture_output=True
    )
    if done.returncode:
        raise RuntimeError(done.stderr.decode(errors="replace"))
    return done.stdout.decode()


@prism.step(on_crash="retry", on_exhausted="raise", writes=True)
async def clone(source: str) -> None:
    """Clone the repository, unless an earlier turn has."""
    if not PATH.exists():
        await git("clone", "--", source, str(PATH))
        await git("-C", str(PATH), "update-ref", BASE, "HEAD")


@prism.step(on_crash="retry", on_exhausted="raise", writes=True)
async def diff() -> str:
    # A separate index includes new files, and leaves the agent's staged changes alone.
    with tempfile.TemporaryDirectory() as scratch:
        env = {"GIT_INDEX_FILE": f"{scratch}/index"}
        await git("-C", str(PATH), "read-tree", "HEAD", **env)
        await git("-C", str(PATH), "add", "--all", **env)
        return await git("-C", str(PATH), "diff", "--cached", "--binary", BASE, **env)
