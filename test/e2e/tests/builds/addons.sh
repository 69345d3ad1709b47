start_server
write_server one
echo 'release: psql "$DATABASE_URL" -c "CREATE TABLE IF NOT EXISTS orders (id int)"' > web/Procfile
printf 'services:\n  db:\n    image: postgres:17\n' > web/compose.yaml
deploy web --with postgres=host --with redis=host; answers one
sql() { in_web "psql \"\$DATABASE_URL\" -Atc '$1'"; }
cache() { in_web "redis-cli --no-auth-warning -u \"\$REDIS_URL\" $1"; }
sql 'INSERT INTO orders VALUES (42)'; cache 'SET key value'
fails password in_web 'psql -w -h web-postgres -U app -c "SELECT 1"'
says NOAUTH in_web 'redis-cli -h web-redis GET key'

write_server two; deploy web; answers two
same "$(wl get web-postgres -o json | field revision)" 1

# The data and the passwords outlive the app.
wl rm web; soon lacks web wl ls
deploy web --with postgres=host --with redis=host
same "$(sql 'SELECT * FROM orders') $(cache 'GET key')" '42 value'

# A removed server returns with its image, and its volume goes with the app.
deploy --name web --no-build --without redis; soon lacks web-redis wl ls
deploy --name web --no-build --with redis; same "$(cache 'GET key')" value
deploy --name web --no-build --without redis; soon lacks web-redis wl ls
wl rm web --volumes; soon lacks web prismctl volume ls
