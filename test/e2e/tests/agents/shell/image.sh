program() {
    once first; cat /version
    step mail '"receive": {}'
    once "as-$(id -u)"; call complete "{\"result\": \"$(cat /version)\"}"
}
# Loads the image `tools`, with BusyBox, curl, a user other than root and the file /version.
load_image() (
    cd "$(mktemp -d)"; mkdir -p root/bin; cp /bin/busybox root/bin; root/bin/busybox --install root/bin
    cp --parents /usr/bin/curl $(ldd /usr/bin/curl | grep -o '/[^ ]*') root; echo "$1" > root/version
    tar -cf layer.tar --owner=0 --group=0 -C root .
    digest() { sha256sum "$1" | cut -c-64; }
    printf '{"config": {"User": "1000"}, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' "$(digest layer.tar)" > config
    config=$(digest config).json; mv config "$config"
    printf '[{"Config": "%s", "Layers": ["layer.tar"]}]' "$config" > manifest.json
    tar -cf image.tar manifest.json "$config" layer.tar; prismctl image load image.tar --name tools
)
start_server; load_image old
write_spec boxed 'image: tools, idle_after: 200ms'
agent run boxed.yaml > printed & client=$!
waits_in boxed mail; load_image new; agent send boxed hello; wait $client
same "$(< printed)" $'old\nold\n"old"'; same "$(agent state boxed steps | xargs)" 'first as-1000'
