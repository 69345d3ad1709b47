start_server; tiny_vm; booted 1; ssh=$(get instances.0.guest.ssh)
disk=16Mi tiny_vm 'disks: [{name: data, size: 4Mi}]'; booted 2
has instances.0.guest.disks.0.size_bytes $((16 << 20)); has instances.0.guest.disks.1.size_bytes $((4 << 20)); has instances.0.guest.ssh "$ssh"
fails shrink tiny_vm
echo other > images/other; disk=16Mi image=$(image_url other) fails image tiny_vm
has revision 2
