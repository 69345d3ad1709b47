"""A registry whose repositories behave as they are called, and a bucket. Writes its address to `address` and its requests to `asked`.

Every image has the files of the directory `image`, which holds the host's shell.
"""
import base64
import gzip
import hashlib
import io
import json
import os
import platform
import ssl
import subprocess
import tarfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

OCI = "application/vnd.oci.image."
ARCH = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
blobs, objects = {}, {}
refused = set()


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def keep(kind, data):
    data = data if isinstance(data, bytes) else json.dumps(data).encode()
    blobs[digest(data)] = data
    return {"mediaType": OCI + kind, "digest": digest(data), "size": len(data)}


def image(name, arch):
    name = "rebuilt" if os.path.exists("rebuilt") else name
    raw = io.BytesIO()
    with tarfile.open(fileobj=raw, mode="w") as tar:
        tar.add("image", ".")
        tar.addfile(tarfile.TarInfo("../../escaped" if name == "trick" else name))
    layer = keep("layer.v1.tar+gzip", gzip.compress(raw.getvalue(), 1, mtime=0))
    layer["size"] -= 100 * (name == "size")
    config = {"architecture": arch, "os": "linux", "config": {"Env": [f"WHICH={name} {arch == ARCH}", "PATH=/bin"]},
              "rootfs": {"type": "layers", "diff_ids": [digest(raw.getvalue())]}}
    manifest = {"schemaVersion": 2, "mediaType": OCI + "manifest.v1+json", "config": keep("config.v1+json", config), "layers": [layer]}
    return {**keep("manifest.v1+json", manifest), "platform": {"os": "linux", "architecture": arch}}


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        print(self.command, self.path, file=open("asked", "a"))

    def answer(self, status, body=b"", headers={}):
        self.send_response(status)
        for header in {"Content-Length": len(body), **headers}.items():
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def registry(self, name, kind, which):
        if name == "private" and self.headers["Authorization"] != "Bearer good":
            return self.answer(401, headers={"WWW-Authenticate": f'Bearer realm="http://{self.headers["Host"]}/token"'})
        if name == "busy" and which not in refused:
            refused.add(which)
            return self.answer(429 if kind == "manifests" else 503, headers={"Retry-After": 0})
        if name == "exhausted":
            return self.answer(429, headers={"Retry-After": 3600})
        if name == "moved":
            return self.answer(307, headers={"Location": f"http://localhost:{server.server_port}/v2/private/{kind}/{which}"})
        if name == "absent":
            return self.answer(404)
        if which == "latest":
            images = [image(name, arch) for arch in ["s390x", ARCH][: 1 if name == "foreign" else 2]]
            which = keep("index.v1+json", {"schemaVersion": 2, "mediaType": OCI + "index.v1+json", "manifests": images})["digest"]
        if (name, kind) == ("circle", "blobs"):
            return self.answer(307, headers={"Location": self.path})
        self.answer(200, blobs[which][:: -1 if (name, kind) == ("digest", "blobs") else 1])

    def do_GET(self):
        _, _, path, query, _ = urlsplit(self.path)
        if path == "/token":
            is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(b"me:word").decode()
            self.answer(200, json.dumps({"token": "good" if is_known else "guest"}).encode())
        elif path.startswith("/v2/"):
            self.registry(*path.split("/")[-3:])
        elif self.command == "PUT":
            objects[path] = self.rfile.read(int(self.headers["Content-Length"]))
            self.answer(200)
        elif path in objects and "X-Amz-Signature" in parse_qs(query):
            first, last = map(int, self.headers.get("Range", "bytes=0-0")[6:].split("-"))
            self.answer(206, objects[path][first : last + 1])
        else:
            self.answer(404)

    do_PUT = do_HEAD = do_GET


subprocess.run(["bash", "-ec", ". ./host_image.sh; copy_programs image sh"], check=True)
server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
if os.path.exists("registry.crt"):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("registry.crt", "registry.key")
    server.socket = tls.wrap_socket(server.socket, server_side=True)
with open("address.new", "w") as file:
    file.write(f"127.0.0.1:{server.server_port}")
os.rename("address.new", "address")
server.serve_forever()
