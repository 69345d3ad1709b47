"""Prints the configuration and the merged files of an OCI or Docker archive, without times and history."""

import hashlib
import json
import posixpath
import sys
import tarfile
from typing import IO, Any

SETTINGS = "User Env Entrypoint Cmd WorkingDir ExposedPorts Volumes Labels StopSignal Healthcheck Shell OnBuild".split()
# Each path has its description, and the path under which its inode was first stored.
FileTable = dict[str, tuple[str, tuple[int, str]]]


def read(archive: tarfile.TarFile, member: str | tarfile.TarInfo) -> IO[bytes]:
    file = archive.extractfile(member)
    assert file, member
    return file


def absolute(name: str) -> str:
    return posixpath.normpath("/" + name.lstrip("/"))


def blob(descriptor: Any) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def config_and_layers(archive: tarfile.TarFile) -> tuple[str, list[str]]:
    if "index.json" in archive.getnames():
        manifest = json.load(read(archive, blob(json.load(read(archive, "index.json"))["manifests"][0])))
        return blob(manifest["config"]), [blob(layer) for layer in manifest["layers"]]
    manifest = json.load(read(archive, "manifest.json"))[0]
    return manifest["Config"], manifest["Layers"]


def describe(layer: tarfile.TarFile, member: tarfile.TarInfo) -> str:
    if member.issym():
        return f"symlink {member.uid}:{member.gid} {member.linkname}"
    kind = "directory" if member.isdir() else f"type-{member.type.decode()}"
    if member.isfile():
        kind = hashlib.sha256(read(layer, member).read()).hexdigest()[:16]
    capabilities = member.pax_headers.get("SCHILY.xattr.security.capability", "").encode(errors="surrogateescape").hex()
    return f"{kind} {member.uid}:{member.gid} {member.mode & 0o7777:o} {capabilities}".strip()


def apply_layer(lower: FileTable, layer: tarfile.TarFile, number: int) -> FileTable:
    added: FileTable = {}
    emptied = []
    for member in layer:
        path = absolute(member.name)
        parent, _, name = path.rpartition("/")
        if name == ".wh..wh..opq":
            emptied.append(parent)
            continue
        if name.startswith(".wh."):
            path = f"{parent}/{name[4:]}"
        elif member.islnk():
            added[path] = added[absolute(member.linkname)]
        elif name:
            added[path] = describe(layer, member), (number, path)
        if not member.isdir() and path in lower:
            del lower[path]
            emptied.append(path)
    prefixes = tuple(path + "/" for path in emptied)
    return {path: entry for path, entry in lower.items() if not path.startswith(prefixes)} | added


def main() -> None:
    files: FileTable = {}
    with tarfile.open(sys.argv[1]) as archive:
        config_name, layers = config_and_layers(archive)
        image = json.load(read(archive, config_name))
        for number, name in enumerate(layers):
            with tarfile.open(fileobj=read(archive, name)) as layer:
                files = apply_layer(files, layer, number)
    print("Platform", image["os"], image["architecture"])
    for key in SETTINGS:
        value = image["config"].get(key) or ("/" if key == "WorkingDir" else None)
        print(key, json.dumps(sorted(value or []) if key == "Env" else value, sort_keys=True))
    first_names: dict[tuple[int, str], str] = {}
    for path, (text, inode) in sorted(files.items()):
        first = first_names.setdefault(inode, path)
        print(path, text if first == path else f"{text} linked to {first}")


if __name__ == "__main__":
    main()
