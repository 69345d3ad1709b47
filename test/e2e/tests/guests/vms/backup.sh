short_timeouts; start_server; tiny_vm; booted 1; qemu=$(qemu_pid)
echo 'a passphrase for the tests' > passphrase
prismctl repository add main "$PWD/repository" --passphrase-file passphrase
prismctl volume backup web/0; same "$(qemu_pid)" "$qemu"
for boot in 2 3; do wl stop web; wl start web; booted $boot; done

# The restored disk has seen only the first boot.
fails stop prismctl volume restore web/0
prismctl volume restore web/0 --stop; booted 2

# Disks from before the latest backup are backed up only once they have been accepted.
generation=$(find s1/data -path "*$(get id).0.*/backup-generation" | head -n 1)
cp "$generation" earlier; prismctl volume backup web/0; cp earlier "$generation"
fails 'back in time' prismctl volume backup web/0
prismctl volume accept web/0; prismctl volume backup web/0

says 'web/0 .*s1' prismctl volume ls; says AVAILABLE prismctl volume get web/0
fails 'no such disks' prismctl volume get web/1
fails 'are current' prismctl volume rm web/0 --node s1

# A recovery leaves an old copy on w1.
workers=(w1); worker s1 w1; wl stop web; soon lacks . qemu_pid
prismctl volume move web/0 --to w1
crash w1; soon says OFFLINE prismctl volume get web/0
prismctl node recover w1 --to s1
start w1 --role=worker; soon says REPLACED prismctl volume get web/0 --node w1

# The current disks disappear.
id=$(get id); halt s1
find s1/data -name "$id.0*" -prune -exec rm -r {} +
serve s1; healthy s1 w1; soon says LOST prismctl volume get web/0
fails 'are lost' prismctl volume rm web/0
remove_old_copy() { prismctl volume rm web/0 --node w1 2>&1; }
soon says 'Deletes disk .* on node w1: .*only copy' remove_old_copy
soon fails 'no such disks' prismctl volume get web/0 --node w1
