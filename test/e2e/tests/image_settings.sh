# Starts a server and loads the image `app`, whose ENTRYPOINT puts the program `report` on the PATH.
mkdir -p root/{bin,etc,opt,srv}; cp "$(command -v busybox)" root/bin
for name in sh cat id rm; do ln -s busybox root/bin/$name; done
echo app:x:70:71::/home/app:/bin/sh > root/etc/passwd
printf '#!/bin/sh\nexport PATH=/opt:$PATH\nexec "$@"\n' > root/bin/prepare
printf '#!/bin/sh\necho "$1 $(id -u) $PWD $HOME"\n' > root/opt/report
chmod -R a+rx root; tar -cf layer.tar --owner=0 --group=0 -C root .
cat > config.json << END
{"rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -c-64)"]},
 "config": {"Entrypoint": ["/bin/prepare"], "Cmd": ["report", "default"], "User": "app", "WorkingDir": "srv", "Env": ["UNSET"]}}
END
config=$(sha256sum config.json | cut -c-64).json; mv config.json $config
echo '[{"Config": "'$config'", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf image.tar manifest.json $config layer.tar
server; prismctl image load "$PWD/image.tar" --name app
run() { prismctl run --image app "$@"; }
soon run -- id
