"""Files, watches and signed URLs through the E2B SDK."""

import asyncio
import hashlib
import io
import os

import httpx
import pytest
from e2b import (
    AsyncSandbox,
    AuthenticationException,
    FileNotFoundException,
    FileType,
    InvalidArgumentException,
    Sandbox,
    SandboxException,
)


def run(sandbox, command):
    return sandbox.commands.run(command).stdout.strip()


def test_new_files_and_parents_belong_to_the_user(sandbox):
    assert sandbox.files.write("a/b.txt", "héllo").path == "/home/user/a/b.txt"
    info = sandbox.files.get_info("~/a/b.txt")
    assert (info.name, info.size, info.permissions) == ("b.txt", 6, "-rw-r--r--")
    assert (info.owner, info.group) == ("user", "user")
    sandbox.files.write("/srv/app/main.py", "")
    assert run(sandbox, "touch a/c /srv/app/c && cat a/b.txt") == "héllo"
    assert sandbox.files.write("x", "", user="root").path == "/root/x"
    with pytest.raises(AuthenticationException):
        sandbox.files.write("x", "", user="absent")


def test_a_form_keeps_unusual_paths(sandbox):
    names = ['q"uote', "sp ace/ü;.txt", "back\\slash", "100%", "new\nline"]
    sandbox.files.write_files([{"path": name, "data": name} for name in names])
    assert [sandbox.files.read(name) for name in names] == names


def test_directories_are_created_listed_moved_and_removed(sandbox):
    files = sandbox.files
    assert files.make_dir("d/e/f")
    assert not files.make_dir("d/e")
    run(sandbox, "ln -s e d/link; ln -s loop d/loop")
    assert [(entry.name, entry.symlink_target) for entry in files.list("d", depth=2)] == [
        ("e", None),
        ("f", None),
        ("link", "/home/user/d/e"),
        ("loop", "/home/user/d/loop"),
    ]
    assert files.rename("d", "/dev/shm/new/d").type == FileType.DIR
    assert files.exists("/dev/shm/new/d/link/f")
    for _ in range(2):
        files.remove("/dev/shm/new")
    assert not any(map(files.exists, ["d", "/dev/shm/new"]))


def test_errors_name_their_cause(sandbox):
    run(sandbox, "mkfifo pipe; echo x > locked; chmod 0 locked")
    for path, cause in [
        ("/tmp", "is a directory"),
        ("pipe", "not a regular file"),
        ("locked", "permission denied"),
        ("locked/child", "not a directory"),
        ("a\0b", "NUL"),
    ]:
        with pytest.raises(InvalidArgumentException, match=cause):
            sandbox.files.read(path)
        with pytest.raises(InvalidArgumentException, match=cause):
            sandbox.files.write(path, bytes(2 << 20))
    assert sandbox.files.read("/home/user/locked", user="root") == "x\n"


def test_paths_stay_in_the_sandbox(sandbox, tmp_path):
    outside = tmp_path / "outside"
    outside.write_text("host")
    run(sandbox, "ln -s ../../../.. up")
    for path in [f"../../../..{outside}", f"up{outside}"]:
        with pytest.raises(FileNotFoundException):
            sandbox.files.read(path)
        sandbox.files.write(path, "sandbox")
        sandbox.files.remove(path)
    assert outside.read_text() == "host"


def test_a_large_file_is_streamed_both_ways(sandbox):
    data = os.urandom(1_000_003) * 110
    sandbox.files.write("large", io.BytesIO(data))
    digest = hashlib.sha256()
    for chunk in sandbox.files.read("large", format="stream"):
        digest.update(chunk)
    assert digest.digest() == hashlib.sha256(data).digest()


def test_gzip_is_decompressed(sandbox):
    sandbox.files.write("z", "text" * 200_000, gzip=True)
    assert sandbox.files.read("z", gzip=True) == "text" * 200_000


def test_an_upload_replaces_the_metadata(sandbox):
    assert sandbox.files.write("m", "", metadata={"Old": "1"}).metadata == {"old": "1"}
    sandbox.files.write("m", "", metadata={"new": "2"})
    assert sandbox.files.rename("m", "n").metadata == {"new": "2"}


def test_a_polled_watch_reports_each_event_once(sandbox):
    sandbox.files.make_dir("w/sub")
    watch = sandbox.files.watch_dir("w", recursive=True)
    run(sandbox, "cd w/sub; echo x > a; chmod 600 a; mv a b; rm b")
    assert [f"{event.type.value} {event.name}" for event in watch.get_new_events()] == [
        "create sub/a",
        "write sub/a",
        "chmod sub/a",
        "rename sub/a",
        "create sub/b",
        "remove sub/b",
    ]
    assert watch.get_new_events() == []
    watch.stop()
    with pytest.raises(FileNotFoundException):
        sandbox.files.watch_dir("absent")


def test_watches_are_limited(sandbox):
    watches = [sandbox.files.watch_dir("/tmp") for _ in range(32)]
    with pytest.raises(SandboxException, match="limit of 32"):
        sandbox.files.watch_dir("/tmp")
    watches[0].stop()
    assert sandbox.files.watch_dir("/tmp").get_new_events() == []


def test_a_streamed_watch_enters_new_directories(sandbox):
    async def event_of_nested_file():
        files = (await AsyncSandbox.connect(sandbox.sandbox_id)).files
        events = asyncio.Queue()
        watch = await files.watch_dir(".", events.put_nowait, recursive=True, include_entry=True)
        await files.write("a/b/c", "x")
        while (event := await events.get()).name != "a/b/c":
            pass
        await watch.stop()
        return event

    event = asyncio.run(asyncio.wait_for(event_of_nested_file(), 60))
    assert event.entry.path == "/home/user/a/b/c"


def test_a_signed_url_allows_one_operation_on_one_file(sandbox):
    with Sandbox.create() as other:
        httpx.post(sandbox.upload_url("s.txt"), files={"file": b"signed"}).raise_for_status()
        assert httpx.get(other.download_url("s.txt")).status_code == 404
    url = sandbox.download_url("s.txt", use_signature_expiration=600)
    assert httpx.get(url).text == "signed"
    assert httpx.get(url, headers={"Range": "bytes=1-3"}).text == "ign"
    assert httpx.get(url, headers={"Range": "bytes=6-"}).status_code == 416
    assert httpx.post(url, content=b"x").status_code == 401
    assert httpx.get(url.replace("s.txt", "t.txt")).status_code == 401
    expired = httpx.get(sandbox.download_url("s.txt", use_signature_expiration=-10))
    assert expired.json() == {"code": 401, "message": "signature is already expired"}


def test_a_broken_form_is_refused(sandbox):
    headers = {"Content-Type": "multipart/form-data; boundary=b"}
    for body, cause in [
        (b"--b\r\n" + b"x" * (2 << 20), "no complete part header"),
        (b"--b\r\nContent-Disposition: form-data; name=file\r\n\r\ncut", "incomplete"),
    ]:
        response = httpx.post(sandbox.upload_url("f"), content=body, headers=headers)
        assert response.status_code == 400
        assert cause in response.text
