# Starts PostgreSQL with its default settings, and adds a repository.
cat > start.sh << END
[ -d "\$PGDATA" ] || initdb -U postgres -A trust
echo 'host all all all trust' > "\$PGDATA/pg_hba.conf"
exec postgres -h 0.0.0.0 -k ''
END
prismctl volume create data --size 8Gi
prismctl workload apply - << END
workload: db
user: nobody
python: none
files: [start.sh]
command: [sh, -e, start.sh]
env: {PATH: "$(dirname "$(command -v initdb)"):/usr/bin:/bin", PGDATA: /data/pg}
resources: {memory: 6Gi}
volumes: [{name: data, at: /data}]
publish: ["127.0.0.1:5432:5432"]
END
for _ in $(seq 300); do pg_isready && break; sleep 0.1; done

echo 'a passphrase for the benchmark' > passphrase
prismctl repository add main "$PWD/repository" --passphrase-file passphrase
