start_server; tiny_vm; booted 1; workers=(w1); worker s1 w1
prismctl node drain s1 --deadline 0; soon lacks . qemu_pid
soon says 'PENDING.*s1' prismctl explain web
prismctl node uncordon s1; booted 2; has instances.0.node s1
