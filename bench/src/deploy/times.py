"""Times deploys of one Dockerfile by Prism and by Compose with BuildKit.

Usage: times.py DOCKER_HOST COLD_ROUNDS EDITS

The tools take turns. Both already have the base image, install from the same local index, and run a server that exits on
SIGTERM. `serving_ms` ends at the first answer of the new version; `finished_ms` also waits for the command to exit.
"""

import http.client
import json
import os
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

TOOLS = Path("/opt/prism-test")
COMPOSE = TOOLS / "builders/bin/docker-compose"
BASE = "localhost/debian:12"
INDEX_PORT = 8700
# Each app has the rest of its Dockerfile, and a file with the line to edit.
APPS = {
    "flask": (
        """ARG INDEX
RUN pip3 install --break-system-packages --no-cache-dir --trusted-host $INDEX -i http://$INDEX/simple -r requirements.txt
COPY . .
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "app:app"]""",
        "app.py",
        "import flask\napp = flask.Flask(__name__)\napp.get('/')(lambda: '{}')\n",
    ),
    "static": ("COPY . .\nCMD trap exit TERM; busybox httpd -f -p 8000 & wait", "index.html", "{}"),
}


def shell(command: str) -> str:
    result = subprocess.run(command, shell=True, capture_output=True, text=True, timeout=300)
    if result.returncode:
        raise RuntimeError(f"{command}: {result.stdout}{result.stderr}")
    return result.stdout.strip()


class DeployTool:
    def __init__(self, port: int, deploy: str, remove: str) -> None:
        self.port, self.deploy, self.remove = port, deploy, remove

    def answers(self, version: str) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=0.1)
        try:
            connection.request("GET", "/")
            return connection.getresponse().read().decode() == version
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def measure(self, version: str) -> dict[str, float]:
        # Neither tool pays for the other's cleanup or dirty pages.
        time.sleep(1)
        shell("sync -f . /var/tmp")
        with ThreadPoolExecutor() as pool:
            start = time.monotonic()
            command = pool.submit(shell, self.deploy)
            while not self.answers(version):
                if command.done():
                    command.result()
                if time.monotonic() - start > 300:
                    raise TimeoutError(f"no answer after {self.deploy}")
                time.sleep(0.01)
            serving = time.monotonic() - start
            command.result()
            return {"serving_ms": serving * 1000, "finished_ms": (time.monotonic() - start) * 1000}


def prism() -> DeployTool:
    shell(f"prismctl image load {TOOLS}/builds/debian.tar --name {BASE}")
    index = f"host.prism.internal:{INDEX_PORT}"
    deploy = f"prismctl deploy app --publish 8701 --build-network {index} --build-arg INDEX={index}"
    return DeployTool(8701, deploy, "prismctl workload rm app")


def compose(host: str) -> DeployTool:
    os.environ.update(DOCKER_HOST=host, DOCKER_BUILDKIT="1", PATH=f"{TOOLS}/docker26/bin:{os.environ['PATH']}")
    shell(f"docker load --input {TOOLS}/builds/debian.tar")
    # The host network is Docker's fastest for builds.
    build = {"context": "app", "network": "host", "args": {"INDEX": f"127.0.0.1:{INDEX_PORT}"}}
    service = {"build": build, "ports": ["127.0.0.1:8702:8000"]}
    Path("compose.yaml").write_text(json.dumps({"name": "bench", "services": {"app": service}}))
    return DeployTool(8702, f"{COMPOSE} up --build --detach", f"{COMPOSE} rm --stop --force")


def compare(tools: dict[str, DeployTool], app: str, cold_rounds: int, edits: int) -> dict[str, dict[str, float]]:
    steps, file, source = APPS[app]
    Path("app").mkdir(exist_ok=True)
    Path("app/Dockerfile").write_text(f"FROM {BASE}\nCOPY requirements.txt /app/\nWORKDIR /app\nEXPOSE 8000\n{steps}\n")
    results, version = {}, ""
    for case, rounds in [("cold", cold_rounds), ("edited", edits), ("unchanged", edits)]:
        samples: dict[str, list[float]] = {}
        for turn in range(rounds):
            if case != "unchanged":
                version = uuid.uuid4().hex
                Path("app", file).write_text(source.format(version))
            if case == "cold":
                # The first step copies this file, so no step is cached.
                Path("app/requirements.txt").write_text(f"flask\ngunicorn\n# {version}\n")
            for name in sorted(tools, reverse=turn % 2 == 1):
                if case == "cold" and turn:
                    shell(tools[name].remove)
                for metric, value in tools[name].measure(version).items():
                    if (case, metric) != ("unchanged", "serving_ms"):
                        samples.setdefault(f"{name}_{metric}", []).append(value)
        figures = {key: round(median(values), 1) for key, values in samples.items()}
        metric = "finished_ms" if case == "unchanged" else "serving_ms"
        results[case] = figures | {"speedup": round(figures[f"compose_{metric}"] / figures[f"prism_{metric}"], 2)}
    for tool in tools.values():
        shell(tool.remove)
    return results


def main() -> None:
    host, cold_rounds, edits = sys.argv[1:]
    serve = [sys.executable, "-m", "http.server", "--bind", "127.0.0.1", str(INDEX_PORT)]
    with subprocess.Popen(serve, cwd=TOOLS / "builds/index", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as index:
        try:
            tools = {"prism": prism(), "compose": compose(host)}
            results = {app: compare(tools, app, int(cold_rounds), int(edits)) for app in APPS}
        finally:
            index.terminate()
    docker, driver = shell("docker info --format '{{.ServerVersion}} {{.Driver}}'").split()
    # This build of Compose reports its version as "dev".
    versions = [path.stem.split("-")[2] for path in TOOLS.glob("builders/conda-meta/docker-compose-*")]
    peers = {"docker_version": docker, "docker_driver": driver, "compose_version": " ".join(versions)}
    print(json.dumps({**results, **peers}))


if __name__ == "__main__":
    main()
