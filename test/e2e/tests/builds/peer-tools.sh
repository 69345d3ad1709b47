# Builds with BuildKit on the engine at DOCKER_HOST, and with Buildah in the working directory.
: "${DOCKER_HOST:?}"
mkdir -p docker-client; ln -sf /opt/prism-test/docker26/cli-plugins docker-client/
docker() { DOCKER_CONFIG=$PWD/docker-client /opt/prism-test/docker26/bin/docker "$@"; }
# Buildah looks for its network helper even though a chroot never runs it.
ln -sf /bin/false netavark; printf '[engine]\nhelper_binaries_dir = ["%s"]\n' "$PWD" > containers.conf
mkdir -p .config/containers
jq -n '{"": [{type: "insecureAcceptAnything"}]} as $any | {default: [{type: "reject"}], transports: {"docker-archive": $any, "containers-storage": $any}}' \
    > .config/containers/policy.json
buildah() {
    HOME=$PWD XDG_CONFIG_HOME=$PWD/.config CONTAINERS_CONF=$PWD/containers.conf TMPDIR=$PWD PATH=/opt/prism-test/builders/bin:$PATH \
        command buildah --root "$PWD/storage" --runroot "$PWD/storage-run" \
        --storage-driver overlay --storage-opt overlay.skip_mount_home=true "$@"
}
describe_with_docker() {
    docker buildx build --network none -t built "$@" >&2
    docker save -o built.tar built; python3 describe.py built.tar; rm built.tar
}
describe_with_buildah() {
    buildah build --ulimit nofile=1024:1024 --ulimit "nproc=$(ulimit -u | sed s,unlimited,-1,)" \
        --isolation chroot --pull=never --format docker --identity-label=false -t built "$@" >&2
    buildah push --quiet built docker-archive:built.tar; python3 describe.py built.tar; rm built.tar
}
