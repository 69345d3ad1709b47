#!/usr/bin/env bash
# Usage: build-images.sh [DIRECTORY]
# Packs this Debian host's programs into four image archives, for `prismctl image load` or `docker load`.
# Needs no root, Docker or network. The default directory is ./images.
set -euo pipefail
umask 022

for package in busybox-static nginx postgresql python3 redis-server; do
    if [ "$(dpkg-query -Wf '${db:Status-Status}' "$package" 2> /dev/null)" != installed ]; then
        echo "build-images.sh: $package is not installed; run: sudo apt-get install $package" >&2
        exit 1
    fi
done

output=${1:-images}
mkdir -p "$output"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root archive=$work/archive
postgres=$(printf '%s\n' /usr/lib/postgresql/* | sort -V | tail -n 1)
python=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')

# Starts an image with BusyBox, the given programs and their shared libraries.
begin_image() {
    rm -rf "$root" "$archive"
    mkdir -p "$root"/{bin,etc,data} "$archive/blobs/sha256"
    mkdir -m 1777 "$root/tmp"
    printf 'root:x:0:0::/:/bin/sh\napp:x:1000:1000::/data:/bin/sh\n' > "$root/etc/passwd"
    printf 'root:x:0:\napp:x:1000:\n' > "$root/etc/group"
    cp /bin/busybox "$root/bin"
    for applet in $(/bin/busybox --list | grep -vx busybox); do ln -s busybox "$root/bin/$applet"; done
    ldd "$@" | grep -o '[[:space:]]/[^ ]*' | sort -u | xargs cp -L --parents -t "$root" "$@"
}

# Stores standard input in the archive, and prints its SHA-256.
store_blob() {
    local hash
    hash=$(tee "$work/blob" | sha256sum | cut -d ' ' -f 1)
    mv "$work/blob" "$archive/blobs/sha256/$hash"
    echo "$hash"
}

# descriptor TYPE HASH: prints the JSON fields that refer to a blob.
descriptor() {
    printf '"mediaType": "application/vnd.oci.image.%s", "digest": "sha256:%s", "size": %s' \
        "$1" "$2" "$(stat -c %s "$archive/blobs/sha256/$2")"
}

# finish_image NAME COMMAND: writes an OCI archive, with the manifest.json that older versions of Docker need.
finish_image() {
    local name=guestbook-$1:latest layer config manifest
    local pack=(tar -C "$root" -f "$work/layer" --sort=name --mtime=@0 --numeric-owner)
    "${pack[@]}" --create --owner=0 --group=0 --exclude=./data .
    "${pack[@]}" --append --owner=1000 --group=1000 ./data
    layer=$(store_blob < "$work/layer")
    config=$(store_blob << END
{"os": "linux", "architecture": "$(dpkg --print-architecture)", "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]},
 "config": {"User": "app", "WorkingDir": "/data", "Env": ["PATH=$postgres/bin:/usr/sbin:/usr/bin:/bin"], "Cmd": $2}}
END
    )
    manifest=$(store_blob << END
{"schemaVersion": 2, "config": {$(descriptor config.v1+json "$config")}, "layers": [{$(descriptor layer.v1.tar "$layer")}]}
END
    )
    cat > "$archive/index.json" << END
{"schemaVersion": 2,
 "manifests": [{$(descriptor manifest.v1+json "$manifest"), "annotations": {"org.opencontainers.image.ref.name": "$name"}}]}
END
    cat > "$archive/manifest.json" << END
[{"RepoTags": ["$name"], "Config": "blobs/sha256/$config", "Layers": ["blobs/sha256/$layer"]}]
END
    echo '{"imageLayoutVersion": "1.0.0"}' > "$archive/oci-layout"
    tar -C "$archive" -cf "$output/$1.tar" oci-layout index.json manifest.json blobs
    echo "$output/$1.tar"
}

begin_image /usr/sbin/nginx
mkdir -p "$root"/{etc/nginx,var/lib}
ln -s /tmp "$root/var/lib/nginx"
finish_image nginx '["nginx", "-e", "stderr"]'

begin_image /usr/bin/python3 "$postgres/bin/psql"
cp -rL --parents "$python"/{*.py,collections,email,encodings,html,http,importlib,json,lib-dynload,re,urllib} "$root"
finish_image python '["python3"]'

begin_image "$postgres"/bin/{initdb,pg_isready,postgres,psql} "$postgres"/lib/{dict_snowball,plpgsql}.so
cp -r --parents "/usr/share/postgresql/${postgres##*/}"/{*.*,extension/plpgsql*,timezonesets,tsearch_data} "$root"
cp -L --parents /usr/share/zoneinfo/UTC "$root"
cat > "$root/start-postgres" << 'END'
if [ ! -d /data/postgres ]; then
    # The rename keeps an interrupted first start from leaving half a database.
    rm -rf /data/new
    printf '%s\n' "$POSTGRES_PASSWORD" > /tmp/password
    initdb --username=postgres --pwfile=/tmp/password --auth=scram-sha-256 --encoding=UTF8 /data/new
    rm /tmp/password
    echo 'host all all all scram-sha-256' > /data/new/pg_hba.conf
    mv /data/new /data/postgres
fi
exec postgres -D /data/postgres -h 0.0.0.0 -k ''
END
finish_image postgres '["sh", "-e", "/start-postgres"]'

begin_image /usr/bin/redis-{server,cli}
finish_image redis '["redis-server", "--appendonly", "yes", "--protected-mode", "no"]'
