# A user other than root edits its uploads, and keeps a database open while its guest is killed.
cat > main.py <<'END'
import os, sqlite3, time
from pathlib import Path

import prism

database = sqlite3.connect(os.environ["PRISM_AGENT_DB"], isolation_level=None)


@prism.step(on_crash="retry")
def record(name):
    database.execute("pragma journal_mode = wal")
    database.execute("create table if not exists ledger(step)")
    database.execute("insert into ledger values (?)", [name])
    for path in "notes", "/outside/effects":
        with open(path, "a") as file:
            print(name, file=file)
    prism.stream(name)
    if name == "second":
        Path("/outside/second.held").touch()
        while not Path("/outside/second.released").exists():
            time.sleep(0.5)


@prism.agent
def child():
    return os.uname().release


@prism.agent
def main():
    os.mkdir("setup")
    record("first")
    prism.command(["sh", "-c", "echo command > setup/report"])
    record("second")
    prism.receive()
    prism.receive()
    rows = [step for (step,) in database.execute("select step from ledger")]
    files = Path("notes").read_text().split() + Path("setup/report").read_text().split()
    return {"rows": rows, "files": files, "kernel": child.spawn("helper").result()}


main.run()
END
echo uploaded > notes
kill_guest() {
    local id process; id=$(get app instance)
    for process in $(find-pids qemu-system); do
        if grep -qs qemu-system "/proc/$process/comm" && grep -qs "$id" "/proc/$process/mountinfo"; then kill -9 "$process"; return; fi
    done
    return 1
}
# On a busy host, an emulated guest can take minutes to start Python.
after_boot() { local end=$((SECONDS + 300)); until "$@" > /dev/null 2>&1 || ((SECONDS > end)); do sleep 1; done; "$@"; }
is_frozen() { has app '[state, instance is not None, fence]' '["WAITING",true,2]'; }

export PRISM_MICROVM_DRIVER=true
start_server; prismctl namespace set default --require-microvm
echo "{agent: app, isolation: microvm, command: [/usr/bin/python3, main.py], user: '1000', python: none,
    files: [main.py, notes], volumes: [{name: shared, at: /outside}], idle_after: 2s, keep_warm: 1h}" > app.yaml
agent run app.yaml --detach
after_boot test -e outside/second.held; kill_guest; release second

after_boot is_frozen; agent send app go
soon has app mailbox 0; soon is_frozen
agent pause app; soon has app instance null; agent resume app; agent send app go

after_boot has app state COMPLETED; has app fence 3; has app warnings '[]'
has app '[result.rows, result.files]' '[["first","second"],["uploaded","first","second","command"]]'
[ "$(get app result.kernel)" != "$(uname -r)" ]
same "$(effects)" 'first second second'
agent state app --out saved
same "$(sqlite-query saved/agent.db 'pragma integrity_check; select count(*) from ledger')" $'ok\n2'
