#!/usr/bin/env bash
# check.sh: runs the checks in the machine that boot.sh has booted, as root and as anna, who each log in. A check prints one line.
# The folder that boot.sh was given has the package and the test program `escape`. PRISM_TEST_LONG=1 leaves nothing out.
set -u
tar -C "$(dirname "$0")/checks" -c --exclude=__pycache__ . |
    ssh root@machine 'mkdir /checks && tar -x -C /checks --no-same-owner && chmod -R a+rX /checks' || exit 2

as() {
    account=$1 programs=$2
    ssh "$account@machine" "export PYTHONDONTWRITEBYTECODE=1 PRISM_TEST_LONG=${PRISM_TEST_LONG-}
        for program in $programs; do python3 /checks/\$program.py || echo FAILED \$program, $account: the checks broke off; done" < /dev/null ||
        echo "FAILED $programs ($account): the login broke off"
}
as root install
as root 'work server escape' &
as anna 'work server escape'
wait
as root removal
