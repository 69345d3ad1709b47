start_server; image=$(image_url count); echo changed >> images/count
fails image.digest tiny_vm; lacks . qemu_pid; id=$(get id); wl rm web
soon lacks . leftovers "$id|${image##*:}"; soon lacks . find s1/data/worker/vm -type f
