# One sector of the repository goes bad. Later its passphrase changes.
start_server; add_repository
head -c 2M /dev/urandom > rows; tar -cf rows.tar rows
volume import data rows.tar; volume backup data
says 'not yet' volume ls
prismctl repository check main
lacks 'not yet' volume ls

pack=$(find repository/namespaces/default/data -type f -size +1M)
chmod u+w "$pack"; dd if=/dev/zero of="$pack" bs=512 seek=100 count=1 conv=notrunc status=none
fails '1 of its backups cannot be restored' prismctl repository check main
says ' damaged$' volume backups data
soon says backup_damaged prismctl info

first=$(backup_ids); volume backup data
soon lacks damaged volume backups data
volume restore data --backup "$first" --as copy
volume export copy - | tar -xO | cmp - rows

mv passphrase old; echo 'another passphrase' > passphrase
prismctl repository passphrase main --passphrase-file passphrase
volume backup data; volume restore data --as second-copy
part=cluster restic --no-lock cat config
restic --no-lock snapshots
fails 'wrong passphrase' prismctl repository add main "$PWD/repository" --passphrase-file old

# A new leader reports the backups that have vanished.
rm repository/namespaces/default/snapshots/"$first"
power_off s1; start_server
soon says ' damaged$' volume backups data
