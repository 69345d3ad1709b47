"""Runs last, as root: removes and purges the package, and checks that only local runs in home directories remain."""

import os

from kit import check, main, run, same, until

# Each check depends on the one before it.
PROCESSES = "pgrep -af 'prism|[s]upervise |^sleep 600$' | grep -v pgrep || true"
MOUNTS = "grep prism /proc/self/mountinfo || true"
GROUPS = "find /sys/fs/cgroup -name '*prism*' -not -path '*/user.slice/*'"
FILES = "find /etc /opt /root /run /srv /tmp /usr /var -xdev -name '*prism*' -not -path '/var/lib/apt/*' -not -path '/var/log/*' -not -path \"$HOME/.local/*\""


# A sandbox with a program that would go on for long.
WORK = "prismctl sandbox create --name last && prismctl sandbox exec last -- sh -c 'sleep 600 &'"
# An account's server that was stopped: its work goes on.
OF_ANNA = f"""
loginctl enable-linger anna && systemctl start user@$(id -u anna)
su anna -c "cd; export XDG_RUNTIME_DIR=/run/user/$(id -u anna); systemctl --user start prismd && {WORK} && systemctl --user stop prismd"
"""


def accounts_have_sandboxes():
    """From Linux 5.11 on."""
    return tuple(map(int, os.uname().release.split(".")[:2])) >= (5, 11)


@check("programs in an account's sandboxes have time to save at its logout", accounts_have_sandboxes(), long=True)
def logout():
    saves = "trap 'sleep 1; echo all > saved; exit' TERM; touch begun; sleep 500 & wait"
    with open("/tmp/saves", "w", encoding="utf-8") as file:
        file.write(f"""cd; export XDG_RUNTIME_DIR=/run/user/$(id -u)
systemctl --user set-environment PRISM_DATA_DIR=/home/anna/elsewhere PRISM_NAME=elsewhere; systemctl --user start prismd
export PRISM_CONTEXT=elsewhere
prismctl sandbox create --name saves && prismctl sandbox exec -d saves -- sh -c "{saves}"
prismctl sandbox exec saves -- sh -c 'until [ -e begun ]; do sleep 0.1; done'
# The shell has not the variables of the service.
prismctl --api http://127.0.0.1:9 --timeout 1s job ls 2>&1 | tr -s ' \\n' ' ' | grep -e 'systemctl --user start'
""")
    run("loginctl enable-linger anna && systemctl start user@$(id -u anna) && su anna -c 'sh -e /tmp/saves'")
    run("systemctl stop user@$(id -u anna)")
    same(run("find /home/anna/elsewhere -name saved -exec cat {} +"), "all\n", "what it saved")
    run("rm /home/anna/.config/prism/contexts.toml")


@check("the service of accounts leaves root's work alone", long=True)
def not_for_root():
    own = "XDG_RUNTIME_DIR=/run/user/0 systemctl --user"
    same(run(f"{own} start prismd; {own} is-active prismd prism-work", status=None).split(), ["inactive"] * 2, "its units")


@check("doctor names a group that an account has joined and its server lacks", long=True)
def joined():
    as_anna = "su anna -c 'cd; export XDG_RUNTIME_DIR=/run/user/$(id -u); {}'".format
    run("loginctl enable-linger anna && systemctl start user@$(id -u anna) && " + as_anna("systemctl --user start prismd"))
    run("groupadd team && usermod -aG team anna")
    said = run(as_anna("prismctl doctor"), status=None)
    assert "own-service-groups" in said, said


@check("a task and a command in a sandbox are told of their account's limit on processes", accounts_have_sandboxes(), long=True)
def processes_of_account():
    limit = "systemctl set-property --runtime user@$(id -u anna).service TasksMax="
    many = "sh -c 'for i in $(seq 200); do sleep 9 & done; wait'"
    box = f"prismctl sandbox create --name many && prismctl sandbox exec many -- {many}; prismctl sandbox rm many"
    run(f"loginctl enable-linger anna && systemctl start user@$(id -u anna) && {limit}100")
    begin = "cd; XDG_RUNTIME_DIR=/run/user/$(id -u) systemctl --user start prismd"
    both = [run(["su", "anna", "-c", f"{begin}; {work}"], status=None) for work in (f"prismctl run -- {many}", box)]
    run(f"{limit}infinity")
    for said in both:
        assert "for this account" in " ".join(said.split()), said


@check("a removal ends all that ran and leaves settings and data", long=True)
def remove():
    # Nobody could end it any more once the programs are gone.
    run(WORK)
    both = accounts_have_sandboxes()
    if both:
        run(OF_ANNA)
    same(run("pgrep -c '^sleep$'"), "2\n" if both else "1\n", "programs")
    run("prismd --bootstrap --api=127.0.0.1:0 --serf=127.0.0.1:0 --data-dir=/var/lib/prism/by-hand > /tmp/by-hand 2>&1 < /dev/null &")
    until(lambda: "is ready" in run("cat /tmp/by-hand"), "a server that was started by hand")
    second = "prismd --bootstrap --api=127.0.0.1:0 --serf=127.0.0.1:0 --data-dir=/var/lib/prism/second >> /tmp/again; exit"
    run(f"echo '{second}' > /tmp/start; systemd-run --collect --unit=second -p Restart=always -E XDG_CONFIG_HOME=/tmp/second sh /tmp/start")
    until(lambda: "is ready" in run("cat /tmp/again", status=None), "a server that its unit starts again and again")
    run("su anna -c 'cd; prismctl run --local -- sh -c \"echo begun; sleep 600\"' > /tmp/local 2>&1 < /dev/null &")
    until(lambda: "begun" in run("cat /tmp/local"), "a run without a server")
    run("rm -r /tmp/second; pkill -STOP -u anna -x prismctl")
    # A reason to remove it that must not stand in the way.
    run("echo 'nonsense = 1' >> /etc/prism/prism.toml")
    run("apt-get remove -q -y prism 2>&1 < /dev/null", timeout=300)
    # `su` has suspended itself with its child, and has yet to see that end.
    run("pkill -CONT -x su", status=None)
    until(lambda: not run("pgrep -x su", status=None), "the end of the run without a server")
    same(run(PROCESSES), "", "processes")
    same(run(MOUNTS), "", "mounts")
    same(run(GROUPS), "", "control groups")
    run("test -e /etc/prism/prism.toml && test -d /var/lib/prism")


@check("a purge spares the data of another installation", long=True)
def spare():
    said = run("touch /usr/bin/prismd; /var/lib/dpkg/info/prism.postrm purge 2>&1; rm /usr/bin/prismd")
    assert "another installation" in said, said
    said = run("flock /var/lib/prism/server/node.lock /var/lib/dpkg/info/prism.postrm purge 2>&1")
    assert "runs from /var/lib/prism/server" in said, said
    run("test -e /etc/prism/prism.toml && test -e /var/lib/prism/server/format")


@check("a purge leaves nothing", long=True)
def purge():
    run("mkdir /var/lib/prism/worker && mount -t tmpfs disk /var/lib/prism/worker && touch /var/lib/prism/worker/format")
    run("apt-get purge -q -y prism 2>&1 < /dev/null", timeout=300)
    same(run("ls /var/lib/prism/worker"), "", "files on a disk of its own")
    run("umount /var/lib/prism/worker && rmdir -p --ignore-fail-on-non-empty /var/lib/prism/worker")
    same(run(FILES), "", "files")


main()
