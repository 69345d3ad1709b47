start_server
box() { prismctl sandbox "$1" box "${@:2}"; }
prismctl sandbox create --name box --memory 64Mi
box exec -- sh -c 'echo first > note'; box stop
id=$(box get -o json | field id)

start_worker; prismctl node drain s1 --move-volumes
same "$(box get -o json | field 'id + " " + node')" "$id w1"

# The files survive a restart of prismd before they are unpacked.
halt w1; start w1; healthy s1 w1; soon box start
box exec -- sh -c 'echo second >> note'; box stop; box start
same "$(box exec -- cat note | xargs)" 'first second'; box rm
