#!/usr/bin/env bash
# release-files.sh DIST: checks the wheels in DIST with PyPI's tools, and installs the Python SDK in each way that users can.
# Needs root, the Git history and a package index.
set -euo pipefail
dist=$(realpath "$1") repo=$(realpath "$(dirname "$0")/../..") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
environment() { python3 -m venv "$1" && "$1/bin/pip" install --quiet --disable-pip-version-check "${@:2}"; }
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)

environment tools auditwheel twine "$dist"/prismctl-*.whl
tools/bin/twine check --strict "$dist"/*.whl
tools/bin/auditwheel show "$dist"/prismctl-*.whl | tr '\n' ' ' | grep -E 'tag: +"manylinux_2_([0-9]|[12][0-9]|3[01])_'
for program in prismctl prismd prism-vm; do "tools/bin/$program" --version; done

environment from-git "git+file://$repo#subdirectory=sdk/python"
from-git/bin/python -c 'import prism; prism.Client, prism.Actor'

# An agent whose requirements name the SDK runs in that environment.
echo "prism-runtime[pydantic-ai]==$(tools/bin/prismctl --version | awk '{ print $2 }')" > requirements.txt
environment required --find-links "$dist" -r requirements.txt
printf 'import prism, prism.pydantic_ai\nprism.agent(lambda: "it runs").run()\n' > agent.py
HOME=$work XDG_CONFIG_HOME=$work/config XDG_STATE_HOME=$work/state PATH=$work/tools/bin:$PATH unshare --net bash -ec '
    ip link set lo up
    prismd dev --data-dir data --allow host-paths 2> prismd.log &
    trap "kill $!; wait; prismd end --data-dir data" EXIT
    for _ in $(seq 100); do prismctl info > /dev/null 2>&1 && break; sleep 0.2; done
    prismctl agent run required --python required -- python3 agent.py | grep "it runs"'

# Earlier releases named the distribution `prism`.
extras='[langgraph,openai-agents,pydantic-ai]'
git -C "$repo" archive ccc7a3d85 sdk/python | tar -x
environment over "./sdk/python$extras"
sdk=$(echo "$dist"/prism_runtime-*.whl)
over/bin/pip install --quiet "$sdk$extras"
adapters='import prism.langgraph, prism.openai_agents, prism.pydantic_ai; prism.on_message'
over/bin/python -c "$adapters"
doctor() { PATH=$work/over/bin:$PATH tools/bin/prismctl doctor 2>&1 | tr -s ' \n' ' ' || true; }
[[ $(doctor) = *'installed as `prism`'* ]]
# Both distributions list the same files, so this removes most of the new one.
over/bin/pip uninstall --quiet --yes prism
[[ $(doctor) = *'files of the Python SDK are missing'* ]]
over/bin/pip install --quiet --force-reinstall --no-deps "$sdk"
over/bin/python -c "$adapters"
[[ $(doctor) != *prism-runtime* ]]
echo "ok: the wheels pass their checks, and the SDK installs from Git and over its earlier name"
