start_server; start_web s1; fill_volume; describe "$(directory s1)" > expected
volume export data exported.tar
mkdir by-tar; tar -C by-tar --numeric-owner -xpf exported.tar; is_intact by-tar
volume import copy exported.tar; is_intact "$(directory s1 copy)"
# Imports keep setuid bits, so other accounts must not reach the files.
for name in data copy; do same "$(stat -c %a "$(directory s1 $name)/.." | tail -c 4)" 700; done

# An archive from GNU tar replaces the files of a running service.
in_web 'tar -C /data --format=pax --sparse -cz .' > packed.tar.gz
in_web 'echo second > /data/tree/note; touch /data/tree/extra'
fails --stop volume import data packed.tar.gz
volume import data packed.tar.gz --stop; is_intact "$(directory s1)"
soon says first in_web 'cat /data/tree/note'

# The workload's root can read a file of any mode, so an export must too.
in_web 'echo hidden > /data/locked; chmod 0 /data/locked'
volume export data locked.tar; says locked tar -tf locked.tar
