"""Installs a release in one way, and uses it. The arguments select the checks, as `release.sh` does."""

import os
import urllib.request

from kit import check, document, main, run, same, shorter, until

os.environ["PATH"] = os.path.expanduser("~/.local/bin:") + os.environ["PATH"]
UV = "UV_OFFLINE=1 UV_PYTHON=/usr/bin/python3 /files/uv"
# Pages that are served with this flag need no image.
DEPLOY = "prismctl deploy site --image host --cpu 200m 2> deploy.log || { cat deploy.log; false; }"
COUNTER = """
import prism

class Counter(prism.Actor):
    def __init__(self):
        self.total = 0

    @prism.method
    def add(self, amount: int) -> int:
        self.total += amount
        return self.total

Counter.serve()
"""


def sweep(prismctl):
    run(f"rm -rf digits; {prismctl} example digits")
    shorter("digits/sweep.yaml")
    best = document(f"{prismctl} run --local digits/sweep.yaml", timeout=1500)["best"]
    assert best["result"]["accuracy"] > 0.5, best


def page(url):
    with urllib.request.urlopen(url, timeout=60) as response:
        return response.read().decode()


def add(amount):
    """Calls the agent, and returns its total."""
    return run(f"""prismctl agent call counter/a add '{{"amount": {amount}}}'""").split()[-1]


def start_work():
    """Deploys a site and an agent, and returns the site's URL."""
    run("mkdir -p site; echo hello > site/index.html; cat > counter.py", stdin=COUNTER)
    url = run(DEPLOY, timeout=900).split()[-1]
    same(page(url), "hello\n", "the page")
    run("prismctl agent deploy counter --cpu 1 -- python3 counter.py")
    same(add(2), "2", "the total")
    return url


@check("wheel: uvx runs a sweep, and the installed programs serve a site and an agent")
def wheel():
    run("! command -v cc cargo")
    sweep(f"{UV} tool run --quiet --from /files/prismctl-*.whl prismctl")
    run(f"{UV} tool install /files/prismctl-*.whl")
    run("systemd-run --user --unit prism-dev -p Delegate=yes $(command -v prismd) dev")
    until(lambda: "error" not in run("prismctl info", status=None), "the server", 180)
    start_work()


@check("script: the system service runs a sweep, a site and an agent, and a repeat keeps them")
def script():
    run("sh /files/install.sh --system")
    sweep("prismctl")
    url = start_work()
    run("sh /files/install.sh; test ! -e ~/.local/bin/prismctl")
    same(page(url), "hello\n", "the page")


@check("package: the service runs a sweep, a site and an agent")
def package():
    run("apt-get install -q -y /files/prism_*.deb")
    sweep("prismctl")
    start_work()


@check("upgrade: a site and an agent of the previous release continue")
def upgrade():
    run("apt-get install -q -y /files/previous.deb")
    url = start_work()
    run("apt-get install -q -y /files/prism_*.deb")
    same(document("prismctl info")["version"], run("dpkg-query -W -f '${Version}' prism"), "the version")
    same(page(url), "hello\n", "the page")
    same(add(3), "5", "the total")


main()
