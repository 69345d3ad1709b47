# Starts a server with the image `tiny`, for projects whose directories are all named `app`.
start_server
copy_programs image cat sh sleep stat test touch true; load_directory image tiny
# An ordinary account without subordinate IDs can run a container only as its root.
if [ $UID = 0 ]; then user=70 group=71; else user=0 group=0; fi

# project PARENT [SERVICE]
project() {
    mkdir -p "$1/app"
    echo "services: {${2:-web}: {image: tiny, command: sleep 900, init: true, user: '$user', volumes: ['./data:/data'],
        x-prism: {update: {min_healthy: 100ms}}}}" > "$1/app/compose.yaml"
}
stack() { (cd "$1/app" && prismctl stack "${@:2}" 2>&1); }
inside() { wl exec app-web -- "$@"; }
