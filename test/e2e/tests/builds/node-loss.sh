short_timeouts; start_server; start_worker
prismctl node cordon s1; write_server one; deploy web --cpu 100m; says 'RUNNING .* w1 ' wl get web
same "$(prismctl build ls -o json | field 'build.node for build in items')" w1
prismctl node uncordon s1; start_endless_build --node w1

crash w1; prismd end --data-dir=w1/data; workers=(); offline s1 w1
client_fails; build_has reason lost
soon says 'RUNNING .* s1 ' wl get web; soon answers one
write_server two; deploy web; answers two
