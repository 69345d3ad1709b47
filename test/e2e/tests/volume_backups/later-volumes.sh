# Two volumes are newer than the state: one in another repository, and one in a new namespace.
add_other() { prismctl repository add other "$PWD/other" --passphrase-file passphrase; }
start_server; add_repository; add_other; prismctl backup --repository main
echo kept > note; tar -cf note.tar note
volume import data note.tar; volume backup data --repository other
prismctl namespace create team
volume import notes note.tar --namespace team; volume backup notes --namespace team
power_off s1; unset 'pid[s1]'; rm -rf s1

serve s1 --bootstrap --name=new --serf="$(address)"; healthy s1 new
restore() { prismctl restore --repository "$PWD/repository" --passphrase-file passphrase; }
mv other unmounted; fails 'repository add other' restore; mv unmounted other
fails 'namespace team is newer' restore
# The other repository's node is gone, but its directory is at the same path on the new server.
says AVAILABLE volume get data
cmp note "$(directory s1)/note"

prismctl namespace create team
fails 'not restored: volume notes' restore
fails 'items could not be restored' eval 'restore > /dev/null'
volume restore notes --namespace team; restore

# An empty directory replaces a repository that is gone.
power_off s1; unset 'pid[s1]'; rm -rf s1 other
serve s1 --bootstrap --name=new --serf="$(address)"; healthy s1 new
prismctl repository add other "$PWD/empty" --passphrase-file passphrase
fails 'restored the cluster' restore
