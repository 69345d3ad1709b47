start_server; tiny_vm; booted 1; qemu=$(qemu_pid)
echo 'a passphrase for the tests' > passphrase
prismctl repository add main "$PWD/repository" --passphrase-file passphrase
prismctl volume backup web/0; same "$(qemu_pid)" "$qemu"
for boot in 2 3; do wl stop web; wl start web; booted $boot; done

# The restored disk has seen only the first boot.
fails stop prismctl volume restore web/0
prismctl volume restore web/0 --stop; booted 2
