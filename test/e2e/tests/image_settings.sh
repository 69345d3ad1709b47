# Starts a server and loads the image `app`, whose ENTRYPOINT puts the program `report` on the PATH.
mkdir -p root/{etc,opt,srv}; copy_programs root sh cat id rm
echo app:x:70:71::/home/app:/bin/sh > root/etc/passwd
printf '#!/bin/sh\nexport PATH=/opt:$PATH\nexec "$@"\n' > root/bin/prepare
printf '#!/bin/sh\necho "$1 $(id -u) $PWD $HOME"\n' > root/opt/report
chmod +x root/bin/prepare root/opt/report
server; load_directory root app \
    '{"Entrypoint": ["/bin/prepare"], "Cmd": ["report", "default"], "User": "app", "WorkingDir": "srv", "Env": ["UNSET"]}'
run() { prismctl run --image app "$@"; }
soon run -- id
