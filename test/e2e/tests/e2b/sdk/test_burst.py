"""Requests many default sandboxes at once, as an evaluation does."""

import asyncio
import importlib.util
import os
import shutil
import subprocess
from pathlib import Path

from e2b import AsyncSandbox

COUNT = int(os.environ.get("BURST_SANDBOXES", "30"))
HOLD_SECONDS = int(os.environ.get("BURST_HOLD_SECONDS", "30"))
# All sandboxes share the node's CPUs, so a command takes longer the more there are.
TIME_LIMIT = 1800
MODULES = ["pytest", "_pytest", "py", "pluggy", "iniconfig", "packaging", "pygments"]
LEXERS = ["__init__", "_mapping", "diff", "python"]
TEST = "def test_sum():\n    assert sum(range(100)) == 4950\n"


def pytest_archive(scratch: Path) -> bytes:
    """Packs this environment's pytest, because the sandboxes cannot reach an index."""
    tree = scratch / "modules"
    for name in MODULES:
        spec = importlib.util.find_spec(name)
        assert spec and spec.origin
        origin = Path(spec.origin)
        top = origin.parent if spec.submodule_search_locations else origin
        for source in top.rglob("*.py") if top.is_dir() else [top]:
            if source.parent.name != "lexers" or source.stem in LEXERS:
                copy = tree / source.relative_to(top.parent)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(source, copy)
    # An installed pytest has bytecode too. The sandboxes run the host's Python, which may not be this one.
    compile_all = ["-m", "compileall", "-qb", "--invalidation-mode=unchecked-hash"]
    subprocess.run(["/usr/bin/python3", *compile_all, tree], check=True)
    return Path(shutil.make_archive(str(tree), "zip", tree)).read_bytes()


async def evaluate(archive: bytes, everyone: asyncio.Barrier) -> None:
    sandbox = await AsyncSandbox.create(timeout=TIME_LIMIT)
    await sandbox.files.write("pytest.zip", archive)
    await sandbox.files.write("test_sum.py", TEST)
    result = await sandbox.commands.run("PYTHONPATH=pytest.zip python3 -m pytest -q test_sum.py", timeout=TIME_LIMIT)
    assert "1 passed" in result.stdout
    # All sandboxes must run at the same time.
    await everyone.wait()
    await asyncio.sleep(HOLD_SECONDS)
    assert await sandbox.is_running()
    assert await sandbox.kill()


def test_all_sandboxes_run_pytest_and_are_held_together(tmp_path: Path) -> None:
    archive = pytest_archive(tmp_path)

    async def burst() -> None:
        everyone = asyncio.Barrier(COUNT)
        await asyncio.gather(*(evaluate(archive, everyone) for _ in range(COUNT)))

    asyncio.run(burst())
