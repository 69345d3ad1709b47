# Builds small images from the host's own programs.

# copy_programs ROOT PROGRAM... copies programs from the PATH to ROOT/bin.
# Their libraries and loader keep the paths that ldd prints, so the layout of the host's /usr does not matter.
copy_programs() {
    local name program library
    for name in "${@:2}"; do
        program=$(type -P "$name") || { echo "no program $name on the PATH" >&2; return 1; }
        install -D "$program" "$1/bin/$name"
        # ldd fails for a static program.
        for library in $(ldd "$program" 2> /dev/null | grep -o '/[^ ]*' || true); do
            [ -e "$1$library" ] || install -D "$library" "$1$library"
        done
    done
}

# load_directory ROOT NAME [CONFIG] loads an image whose files all belong to root. CONFIG is the image's settings as JSON.
load_directory() {
    local settings=${3:-'{"Env": ["PATH=/bin"]}'} architecture archive config
    architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
    archive=$(mktemp -d)
    tar -C "$1" -cf "$archive/layer.tar" --owner=0 --group=0 --mode=a+rX .
    printf '{"os": "linux", "architecture": "%s", "config": %s, "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' \
        "$architecture" "$settings" "$(sha256sum < "$archive/layer.tar" | cut -c-64)" > "$archive/config"
    config=$(sha256sum < "$archive/config" | cut -c-64).json; mv "$archive/config" "$archive/$config"
    printf '[{"Config": "%s", "Layers": ["layer.tar"]}]' "$config" > "$archive/manifest.json"
    tar -C "$archive" -cf "$archive/image.tar" manifest.json "$config" layer.tar
    prismctl image load "$archive/image.tar" --name "$2"
}
