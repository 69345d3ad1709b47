"""Uses prismctl at each documented limit and one past it."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def ctl(words, *args, stdin=""):
    done = subprocess.run(["prismctl", *words.split(), *args], input=stdin, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(done.stderr[-2000:])
    return done.stdout


def check(use, limit, cause):
    result = use(limit)
    with pytest.raises(RuntimeError, match=cause):
        use(limit + 1)
    return result


def names(count):
    return [f"n{i}" for i in range(count)]


@pytest.mark.parametrize(
    ("field", "value", "limit"),
    [
        ("job", lambda n: "x" * n, 63),
        ("task", lambda n: "é" * n, 4096),
        ("labels", lambda n: {f"{i:063}": "x" * 256 for i in range(n)}, 64),
        ("env", lambda n: {"A": "x" * (n - 1)}, 64 << 10),
        ("map", lambda n: {"lines": ["x" * n]}, 64 << 10),
        ("pids", int, 100_000),
        ("retries", int, 100),
        ("priority", int, 100),
        ("constraints", lambda n: {"node.arch": ["amd64", "arm64", "x86_64", "aarch64", *names(n - 4)]}, 64),
        ("network", lambda n: [f"{name}.invalid" for name in names(n)], 256),
        ("services", names, 256),
        ("outputs", names, 256),
        ("volumes", lambda n: [f"/usr/share:/mnt/{name}:ro" for name in names(n)], 32),
    ],
)
def test_a_job_runs_with_a_field_at_its_limit(field, value, limit):
    def run(n):
        ctl("job submit --wait -", stdin=json.dumps({"job": field, "command": ["true"], field: value(n)}))

    check(run, limit, f"{limit}|{limit:,}|{limit >> 10} ?Ki")


def test_a_toml_file_has_4_mib():
    def run(n):
        Path("job.toml").write_text('job = "toml"\ncommand = ["true"]\n'.ljust(n, "#"))
        ctl("job submit --wait job.toml")

    check(run, 4 << 20, "4 ?Mi")


def test_standard_input_has_16_mib():
    size = (16 << 20) - 1024  # The script that redirects the input is an inline file too.
    assert int(ctl("run --stdin -- wc -c", stdin="x" * size)) == size
    with pytest.raises(RuntimeError, match="16 MiB"):
        ctl("run --stdin -- wc -c", stdin="x" * ((16 << 20) + 1))


def test_a_map_has_a_million_lines():
    ctl("job submit --name blocker --cpu 10m -- sleep 600")
    check(lambda n: ctl("job submit --after blocker --map - -- true", stdin="x\n" * n), 10**6, "1,?000,?000")


def test_a_secret_has_64_kib():
    check(lambda n: ctl("secret set wide", stdin="x" * n), 64 << 10, "64 ?Ki|65,?536")
    assert int(ctl("run --secret wide --", "printf %s $WIDE | wc -c")) == 64 << 10


def test_a_key_has_16_mib():
    check(lambda n: ctl("key set wide -", stdin=json.dumps("x" * (n - 2))), 16 << 20, "16 ?Mi|16777216")
    assert len(ctl("key get wide").strip()) == 16 << 20


def test_an_agents_input_has_16_mib():
    def run(n):
        Path("input").write_text(json.dumps("x" * (n - 2)))
        ctl(f"agent run input-{n} --python none --input @input -- true")

    check(run, 16 << 20, "16 ?Mi|16777216")


def test_a_certificate_lasts_90_days():
    check(lambda n: ctl(f"ca issue c{n} --expires-in {n}s"), 90 * 86400, "90 ?d")


def test_a_compose_file_has_2_mib():
    def load(n):
        Path("compose.yaml").write_text("services: {a: {image: localhost/a}}\n".ljust(n, "#"))
        ctl("stack config")

    check(load, 2 << 20, "2 ?Mi|2097152")


def test_a_join_token_lasts_30_days():
    check(lambda n: ctl(f"server join-token --expires-in {n}s"), 30 * 86400, "30 ?d")


def test_a_sandbox_has_100_forks():
    ctl("sandbox create --name original --cpu 10m --memory 16Mi")
    forks = check(lambda n: ctl(f"sandbox fork original --count {n}"), 100, "100").split()
    assert len(set(forks)) == 100
    ctl("sandbox stop original", *forks)


def test_a_namespace_has_1000_schedules():
    def add(n):
        spec = {"job": f"s{n}", "command": ["true"], "schedule": {"cron": "0 0 29 2 *"}}
        ctl("job submit -", stdin=json.dumps(spec))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, range(1, 1000)))
    check(add, 1000, "1,?000 schedules")
    assert len(ctl("schedule ls --limit 1000 -o ndjson").splitlines()) == 1000


def test_a_namespace_has_20_webhooks():
    def add(count):
        for name in names(count):
            ctl(f"webhook set {name} http://127.0.0.1:8008/ --label never=sent")

    check(add, 20, "20 webhooks")


@pytest.mark.parametrize(
    ("fields", "limit"),
    [
        (lambda n: {"space": {name: {"choice": [1]} for name in names(n)}}, 256),
        (lambda n: {"space": {"x" * n: {"choice": [1]}}}, 128),
        (lambda n: {"space": {"x": {"choice": names(n)}}, "search": {"random": 1}}, 10_000),
        (lambda n: {"runners": {name: {"command": ["true"]} for name in names(n)}}, 64),
    ],
)
def test_a_sweep_runs_at_the_limit(fields, limit):
    def run(n):
        spec = {"sweep": f"sweep-{n}", "runners": {"main": {"command": ["true"]}}, **fields(n)}
        ctl("job submit --wait -", stdin=json.dumps(spec))

    check(run, limit, f"{limit}|{limit:,}")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("revision_id", lambda n: "x" * n),
        ("ports", lambda n: list(range(1, n + 1))),
        ("routes", lambda n: [{"host": f"{name}.invalid", "port": 80} for name in names(n)]),
    ],
)
def test_a_workload_is_accepted_at_the_limit(field, value):
    spec = {"workload": "wide", "command": ["true"], "replicas": 0}
    check(lambda n: ctl("workload apply -", stdin=json.dumps({**spec, field: value(n)})), 256, "256")


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    script = Path(__file__).parent / "../e2b/deployments/python-image.sh"
    subprocess.run(["bash", script], cwd=tmp_path_factory.mktemp("image"), check=True)


def services(count=1, **fields):
    return {"services": {name: {"image": "python", "command": "true", "scale": 0, **fields} for name in names(count)}}


@pytest.mark.parametrize(
    ("name", "project", "limit"),
    [
        ("services", services, 256),
        ("ports", lambda n: services(ports=[f"127.0.0.1:{20000 + i}:{1 + i}" for i in range(n)]), 256),
        ("mounts", lambda n: {**services(volumes=[f"vol:/{at}" for at in names(n)]), "volumes": {"vol": {}}}, 128),
        ("env", lambda n: services(environment={"A": "x" * (n - 1)}), 64 << 10),
        ("configs", lambda n: {**services(configs=["c"]), "configs": {"c": {"content": "x" * n}}}, 256 << 10),
    ],
)
def test_a_stack_is_accepted_at_the_limit(image, name, project, limit):
    def up(n):
        ctl(f"stack up --detach -p {name} -f -", stdin=json.dumps(project(n)))

    check(up, limit, f"{limit}|{limit:,}|{limit >> 10} ?Ki")


def test_a_stack_has_512_files():
    def load(n):
        files = names(n - 2)  # compose.yaml and .env count too.
        for name in [".env", *files]:
            Path(name).write_text("A=1")
        Path("compose.yaml").write_text(json.dumps(services(env_file=files)))
        ctl("stack config -f compose.yaml")

    check(load, 512, "512")


def test_a_stack_has_40_nested_includes():
    def load(n):
        for i in range(n + 1):
            Path(f"{i}.yaml").write_text(json.dumps({"include": [f"{i + 1}.yaml"]} if i < n else services()))
        ctl("stack config -f 0.yaml")

    check(load, 40, "40 levels")
