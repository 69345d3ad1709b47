start_server
mkdir -p files/moved; echo one > 'files/a b'; echo index > files/moved/index.html; touch -d @1000000000 'files/a b'
tar -czf files/packed.tgz -C files moved
python3 -m http.server -b 127.0.0.1 -d files 8123 2> requests & files=$!
soon fetch http://127.0.0.1:8123/
at=http://host.prism.internal:8123
allowed() { build --network host.prism.internal:8123 "$@"; }

# The build's network rules apply.
dockerfile "ADD $at/a%20b /to/"
fails 'blocked access to 127.0.0.1:8123' build; fails Dockerfile:2 build --network none; lacks a%20b cat requests

dockerfile "ADD $at/a%20b $at/moved $at/packed.tgz /to/" "ADD --unpack=true $at/packed.tgz /unpacked" 'RUN cat /proc/sys/kernel/random/uuid > /run-id'
image=$(allowed); same "$(allowed)" "$image"
same "$(in_image 'stat -c %a:%u:%Y /to/a*; cat /to/a* /to/moved /unpacked/moved/*; ls /to; test ! -e /prism' | xargs)" \
    '600:0:1000000000 one index index a b moved packed.tgz'
echo two > 'files/a b'; allowed; same "$(in_image 'cat /to/a*')" two

dockerfile "ADD $at/absent /"; fails 404 allowed
checksum=$(sha256sum 'files/a b' | cut -d ' ' -f 1)
dockerfile "ADD --checksum=sha256:$checksum $at/moved /file"; fails "not sha256:$checksum" allowed

# A file with a known checksum is downloaded once.
dockerfile "ADD --checksum=sha256:$checksum $at/a%20b /file"
image=$(allowed); kill $files; same "$(allowed)" "$image"
