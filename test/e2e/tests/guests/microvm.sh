# Helpers for tests of microVMs.
export PRISM_TIMEOUT=120s

# Loads the image `busybox`. Unlike `image: host`, it needs no virtiofs.
load_busybox() (
    cd "$(mktemp -d)"; mkdir bin; cp /bin/busybox bin/
    bin/busybox --install bin; tar -cf layer.tar --owner=0 --group=0 bin
    digest() { sha256sum "$1" | cut -c-64; }
    printf '{"rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' "$(digest layer.tar)" > config
    config=$(digest config).json; mv config "$config"
    printf '[{"Config": "%s", "Layers": ["layer.tar"]}]' "$config" > manifest.json
    tar -cf image.tar manifest.json "$config" layer.tar; prismctl image load "$PWD/image.tar" --name busybox
)
create_box() { sb create --name box --image busybox --memory 128Mi "$@"; }
# guest SANDBOX SCRIPT
guest() { sb exec "$1" -- sh -ec "$2"; }
box_has() { same "$(sb get box -o json | field "$1")" "$2"; }
# distinct SCRIPT SANDBOX... prints how many different outputs the script has.
distinct() {
    local sandbox
    for sandbox in "${@:2}"; do guest "$sandbox" "$1" || return; done > outputs
    sort -u outputs | wc -l
}
# Checks that a guest's time lies between two readings of the host's, give or take a second.
clock_is_right() {
    local before=$EPOCHSECONDS now
    now=$(guest "$1" 'date +%s')
    ((before - 1 <= now && now <= EPOCHSECONDS + 1)) || same "$now" "$before to $EPOCHSECONDS"
}
# A guest's kernel has a boot ID of its own.
boot_id=/proc/sys/kernel/random/boot_id
is_guest_boot_id() { [[ $1 = *-*-*-*-* && $1 != "$(< $boot_id)" ]] || same "$1" "a guest's boot ID"; }

# job FIELDS runs the job `it` in a microVM. $image is optional.
job() {
    echo "{job: it, isolation: microvm, image: ${image:-busybox}, python: none, resources: {cpu: 1, memory: 128Mi}, $1}" > it.yaml
    prismctl run it.yaml --new
}
result_has() { same "$(prismctl job results it -o ndjson | field "$1")" "$2"; }
