start_server; add_repository; start_web s1; fill_volume; describe "$(directory s1)" > expected
volume backup data; first=$(backup_ids)

# The second backup stores only the change.
in_web 'echo second > /data/tree/note; touch /data/tree/extra'
[ "$(volume backup data -o json | field transferred_bytes)" -lt 100000 ]

restic check --read-data
restic restore "$first" --sparse --target by-restic; is_intact by-restic/data

volume restore data --as copy; same "$(cat "$(directory s1 copy)/tree/note")" second
fails --stop volume restore data --backup "$first"
volume restore data --backup "${first:0:8}" --stop; is_intact "$(directory s1)"
soon says first in_web 'cat /data/tree/note'
