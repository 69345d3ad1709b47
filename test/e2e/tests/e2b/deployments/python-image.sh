# Loads the image `python`, built from the host's Python and shells. Run it in an empty directory.
set -euo pipefail
programs=(/usr/bin/python3 /usr/bin/env /bin/sh /bin/bash)
library=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
ldd "${programs[@]}" "$library"/lib-dynload/*.so | grep -o '/[^ ]* (' | cut -d ' ' -f 1 | sort -u |
    tar -chf layer.tar --hard-dereference --exclude='config-3.*' "${programs[@]}" "$library" -T -
digest() { sha256sum "$1" | cut -c-64; }
printf '{"rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' "$(digest layer.tar)" >config
config=$(digest config).json
mv config "$config"
printf '[{"Config": "%s", "Layers": ["layer.tar"]}]' "$config" >manifest.json
tar -cf image.tar manifest.json "$config" layer.tar
prismctl image load "$PWD/image.tar" --name python
