start_server; tiny_vm; booted 1; qemu=$(qemu_pid)
crash s1; serve s1; healthy s1 s1; booted 1; same "$(qemu_pid)" "$qemu"
kill -9 "$qemu"; booted 2; soon has instances.0.restarts 1; says qemu get instances.0.last_exit.message
remove_vm
