start_server
cat > web/insert.py <<'P'
import sqlite3, sys
database = sqlite3.connect(sys.argv[1])
database.executescript("CREATE TABLE IF NOT EXISTS rows (id int); INSERT INTO rows VALUES (1)")
P
write_server one 'WORKDIR /app' 'COPY . .'

echo 'release: python3 insert.py release.db' > web/Procfile
fails 'deploy with --volume /app/release.db' prismctl deploy web

echo 'worker: python3 insert.py worker.db; touch /tmp/written; trap exit TERM; sleep 600 & wait' > web/Procfile
deploy web; soon prismctl exec web-worker -- test -e /tmp/written
fails 'no-build --volume /app/worker.db' prismctl env set web A=1
deploy --name web --no-build --volume /app/worker.db; answers one
soon says '^2$' prismctl exec web-worker -- python3 -c 'import sqlite3; print(len(list(sqlite3.connect("worker.db").execute("SELECT * FROM rows"))))'

# A removed process stays if it creates a database as it stops.
echo 'late: trap "python3 insert.py late.db; exit" TERM; touch /tmp/started; sleep 600 & wait' > web/Procfile
deploy web; soon prismctl exec web-late -- test -e /tmp/started
rm web/Procfile; fails 'without a database of workload web-late' prismctl deploy web
deploy web
soon says 'workload rm web-late --accept-data-loss' prismctl info
fails 'database /app/late.db' prismctl workload rm web-late
prismctl workload rm web-late --accept-data-loss
