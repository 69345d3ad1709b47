"""Requests many default sandboxes at once, as an evaluation does."""

import asyncio
import importlib.util
import io
import os
import py_compile
import zipfile
from pathlib import Path

from e2b import AsyncSandbox

COUNT = int(os.environ.get("BURST_SANDBOXES", "30"))
HOLD_SECONDS = int(os.environ.get("BURST_HOLD_SECONDS", "30"))
# All sandboxes share the node's CPUs, so a command takes longer the more there are.
TIME_LIMIT = 1800
MODULES = ["pytest", "_pytest", "py", "pluggy", "iniconfig", "packaging", "pygments"]
TEST = "def test_sum():\n    assert sum(range(100)) == 4950\n"


def pytest_archive(scratch: Path) -> bytes:
    """Packs this environment's pytest, because the sandboxes cannot reach an index."""
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
        for name in MODULES:
            spec = importlib.util.find_spec(name)
            assert spec and spec.origin
            origin = Path(spec.origin)
            top = origin.parent if spec.submodule_search_locations else origin
            for source in top.rglob("*.py") if top.is_dir() else [top]:
                if source.parent.name == "lexers" and source.stem not in ("__init__", "_mapping", "diff", "python"):
                    continue
                path = str(source.relative_to(top.parent))
                archive.write(source, path)
                mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
                py_compile.compile(str(source), str(scratch / "compiled"), path, invalidation_mode=mode)
                archive.write(scratch / "compiled", path + "c")
    return packed.getvalue()


async def evaluate(archive: bytes, everyone: asyncio.Barrier) -> None:
    sandbox = await AsyncSandbox.create(timeout=TIME_LIMIT)
    await sandbox.files.write("pytest.zip", archive)
    await sandbox.files.write("test_sum.py", TEST)
    result = await sandbox.commands.run("PYTHONPATH=pytest.zip python3 -m pytest -q test_sum.py", timeout=TIME_LIMIT)
    assert "1 passed" in result.stdout
    # No sandbox makes room for another.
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
