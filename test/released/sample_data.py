"""Defines the work that a new record contains, and how later releases must be able to use it."""

AGENT = """\
import prism

@prism.step(on_crash="retry")
def note() -> None:
    with open("/agent/notes", "a") as notes:
        notes.write("once;")

@prism.agent
def main() -> None:
    note()
    prism.set_key("noted", "yes")
    word = prism.receive().body
    prism.set_key("diary", f"<{open('/agent/notes').read()}{word}>")

main.run()
"""

ACTOR = """\
import prism

class Cart(prism.Actor):
    items: list[str] = []

    @prism.on_message
    def add(self, item: str) -> str:
        self.items.append(item)
        return "+".join(self.items)

Cart.serve()
"""

SWEEP = """\
sweep: learn
script: learn.py
python: none
space: {x: [1, 2, 3]}
objective: {minimize: loss}
resources: {cpu: 100m, memory: 64Mi}
"""

WORKLOAD = """\
workload: db
command: test -e /data/row || echo kept since $REVISION > /data/row; exec sleep infinity
env: {REVISION: %s}
health: {command: test -s /data/row}
volumes: [{name: db-data, at: /data}]
resources: {cpu: 100m, memory: 32Mi}
"""

# Files in the home directory, by name.
FILES = {
    "diary.py": AGENT,
    "cart.py": ACTOR,
    "learn.py": "import json\nprint(json.dumps({'loss': 0.5}))\n",
    "learn.yaml": SWEEP,
    "db-one.yaml": WORKLOAD % "one",
    "db-two.yaml": WORKLOAD % "two",
    "fill.yaml": "job: fill\n"
    "command: echo kept log; echo kept output > out.txt; echo kept in a volume > cache/v.txt\n"
    "outputs: [out.txt]\nvolumes: [{name: cache, at: cache}]\n",
    "read.yaml": "job: read\ncommand: cat cache/v.txt\nvolumes: [{name: cache, at: cache}]\n",
}

SUBMIT = "prismctl job submit --cpu 100m --memory 32Mi --python none"
SNAPSHOT = "saved"


def until(command: str) -> str:
    """Returns a shell command that retries `command` for 50 s, and fails if it never succeeds."""
    return f"for i in $(seq 100); do {command} && exit; sleep 0.5; done; exit 1"


# Shell commands that fill the data directory. stored_data.py relies on the snapshot and on the job `waits`.
SETUP = [
    f"{SUBMIT} --wait --name hello --array 8 -- echo hello",
    "prismctl sweep run learn.yaml",
    "printf kept-secret | prismctl secret set api-key",
    "prismctl volume create cache --size 16Mi",
    "prismctl job submit fill.yaml --wait",
    "prismctl sandbox create --name box --memory 64Mi",
    "prismctl sandbox exec box -- sh -c 'echo kept text > n.txt; mkdir d; echo deep > d/x'",
    f"prismctl sandbox snapshot box --name {SNAPSHOT}",
    "prismctl sandbox stop box",
    "prismctl volume create db-data --size 16Mi",
    "prismctl workload apply db-one.yaml",
    "prismctl workload apply db-two.yaml",
    "prismctl workload stop db",
    "prismctl key set colour 'kept key'",
    "prismctl agent run diary --detach --python none --cpu 100m -- python3 diary.py",
    until("prismctl key get noted"),
    "prismctl agent deploy cart --python none --cpu 100m -- python3 cart.py",
    "prismctl agent send cart/one tea --wait",
    "mkdir site && echo kept page > site/index.html && prismctl deploy site --image host --cpu 100m --env KEPT=variable",
    "prismctl workload stop site",
    f"{SUBMIT} --name waits --array 3 --concurrency 1 -- sleep 3",
    "prismctl job pause waits",
    until("prismctl job get waits -o json | tr -d ' \\n' | grep -q '\"assigned\":0,\"running\":0'"),
    "prismctl backup kept.backup",
]

# Subcommands whose JSON output later releases must reproduce.
QUERIES = ["job ls", "job results hello", "sweep get learn", "job files fill", "secret ls"]

# Shell commands that must succeed in later releases, each with text that it must print.
COMMANDS = {
    "prismctl job logs fill": "kept log",
    "prismctl job files fill -d got >/dev/null && cat got/out.txt": "kept output",
    "prismctl sandbox start box >/dev/null && prismctl sandbox exec box -- cat n.txt && prismctl sandbox rm box": "kept text",
    f"{SUBMIT} --wait --name s --secret api-key -- sh -c 'echo ${{#API_KEY}} bytes' >/dev/null && prismctl job logs s": "11 bytes",
    "prismctl job submit read.yaml --wait >/dev/null && prismctl job logs read": "kept in a volume",
    "prismctl workload start db >/dev/null && prismctl workload rollback db >/dev/null"
    " && prismctl workload exec db -- sh -c 'echo $(cat /data/row), now $REVISION'"
    " && prismctl workload rm db": "kept since one, now one",
    "prismctl key get colour": "kept key",
    "prismctl agent send diary woken >/dev/null || exit; " + until("prismctl key get diary"): "<once;woken>",
    "prismctl agent send cart/one cake --wait": "tea+cake",
    "prismctl env ls site": "variable",
    "prismctl workload start site >/dev/null && prismctl workload stop site >/dev/null && echo started": "started",
    "prismctl backup --check kept.backup >/dev/null && echo valid": "valid",
}
