# Starts a server with the image `tiny`, for projects whose directories are all named `app`.
start_server
mkdir -p image/bin; cp /bin/busybox image/bin
for applet in cat sh sleep stat test touch true; do ln -s busybox "image/bin/$applet"; done
tar -C image -cf layer.tar .
echo "{\"os\": \"linux\", \"architecture\": \"$(dpkg --print-architecture)\", \"config\": {\"Env\": [\"PATH=/bin\"]},
    \"rootfs\": {\"type\": \"layers\", \"diff_ids\": [\"sha256:$(sha256sum layer.tar | cut -d ' ' -f 1)\"]}}" > config.json
config=$(sha256sum config.json | cut -d ' ' -f 1).json; mv config.json "$config"
printf '[{"RepoTags": ["tiny:latest"], "Config": "%s", "Layers": ["layer.tar"]}]' "$config" > manifest.json
tar -cf tiny.tar manifest.json "$config" layer.tar; prismctl image load tiny.tar

# project PARENT [SERVICE]
project() {
    mkdir -p "$1/app"
    echo "services: {${2:-web}: {image: tiny, command: sleep 900, init: true, user: '70', volumes: ['./data:/data'],
        x-prism: {update: {min_healthy: 100ms}}}}" > "$1/app/compose.yaml"
}
stack() { (cd "$1/app" && prismctl stack "${@:2}" 2>&1); }
inside() { wl exec app-web -- "$@"; }
