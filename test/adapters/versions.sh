#!/bin/bash
# Runs the adapters' tests against each older framework version in versions.txt.
#
# Usage: versions.sh install|test DIRECTORY [FILTER]
#
# `install` creates an environment in DIRECTORY for each line that contains FILTER. It holds only the packages
# that differ from $PRISM_TEST_AGENTS (default: /opt/prism-test/agents). `test` uses them, and needs only loopback.
set -euo pipefail
[[ $# -ge 2 && $1 =~ ^(install|test)$ ]] || { echo "usage: $0 install|test DIRECTORY [FILTER]" >&2; exit 2; }
mode=$1 directory=$(realpath -m "$2") filter=${3:-}
here=$(cd "$(dirname "$0")" && pwd)
newest=${PRISM_TEST_AGENTS:-/opt/prism-test/agents}/bin/python

# install_npm DIRECTORY PACKAGE...
install_npm() {
    PATH=/opt/prism-test/node/bin:$PATH npm install --prefix "$1" --ignore-scripts --no-audit --no-fund "${@:2}"
}

site_packages() { "$1" -c 'import sysconfig; print(sysconfig.get_path("purelib"))'; }

# install_version ENVIRONMENT PACKAGE...
install_version() {
    "$newest" -m venv --without-pip "$1" &&
        site_packages "$newest" >"$(site_packages "$1/bin/python")/newest.pth" &&
        "$1/bin/python" -m pip install --quiet --disable-pip-version-check "${@:2}" &&
        touch "$1/installed"
}

# test_version ENVIRONMENT PATTERNS
test_version() (
    [ -e "$1/installed" ] || { echo "$1 is missing; run: $0 install $directory"; exit 1; }
    cd "$here/../../sdk/python/tests"
    # shellcheck disable=SC2086  # The shell splits and expands the patterns.
    PYTHONPATH=.. timeout 900 "$1/bin/python" -B -m unittest --buffer ${2//,/ }
)

lines=$(grep -v -e '^#' -e '^$' "$here/versions.txt" | grep -F -- "$filter") ||
    { echo "no line of versions.txt contains '$filter'" >&2; exit 2; }
status=0
while read -r -a line <&3; do
    packages=("${line[@]:1}")
    environment=$directory/$(printf %s "${packages[*]}" | tr -cs 'A-Za-z0-9.' -)
    if [ "$mode ${line[0]}" = "install typescript" ]; then
        command=(install_npm "$environment" "${packages[@]}")
    elif [ "${line[0]}" = typescript ]; then
        command=(timeout 900 "$here/../../sdk/typescript/tools/check-ai" "$environment")
    elif [ "$mode" = install ]; then
        command=(install_version "$environment" "${packages[@]}")
    else
        command=(test_version "$environment" "${line[0]}")
    fi
    if output=$("${command[@]}" 2>&1); then
        echo "ok ${packages[*]}"
    else
        printf '%s\nFAILED %s\n' "$output" "${packages[*]}"
        status=1
    fi
done 3<<<"$lines"
exit $status
