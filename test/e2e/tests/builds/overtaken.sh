start_server
write_server old "RUN $nap; echo released"; prismctl deploy web --cpu 100m 2> older.log & client=$!
soon naps
write_server new; deploy web --cpu 100m

kill "$(naps)"; client_fails; says 'a newer build' cat older.log
answers new; has revision 1
