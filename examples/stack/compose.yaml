name: guestbook

x-database: &database
  PGHOST: db
  PGUSER: postgres
  PGPASSWORD: ${DB_PASSWORD:-example}

x-check: &check
  interval: 2s
  start_period: 2m

services:
  web:
    image: guestbook-nginx
    restart: unless-stopped
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    healthcheck:
      <<: *check
      test: wget -q -O /dev/null http://127.0.0.1:8080/healthz
    depends_on:
      app: {condition: service_healthy}

  app:
    image: guestbook-python
    restart: unless-stopped
    command: [python3, /app/main.py]
    init: true
    environment:
      <<: *database
      GREETING: ${GREETING:-hello}
    volumes: ["./app:/app:ro"]
    deploy: {replicas: 2}
    healthcheck:
      <<: *check
      test: wget -q -O /dev/null http://127.0.0.1:8000/healthz
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_healthy}
      redis: {condition: service_healthy}

  migrate:
    image: guestbook-postgres
    command: [psql, --set=ON_ERROR_STOP=1, --single-transaction, --file=/migrate.sql]
    environment: *database
    volumes: ["./migrate.sql:/migrate.sql:ro"]
    depends_on:
      db: {condition: service_healthy}

  db:
    image: guestbook-postgres
    restart: unless-stopped
    stop_signal: SIGINT
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD:-example}
    volumes: ["db:/data"]
    healthcheck:
      <<: *check
      test: pg_isready -h 127.0.0.1 -U postgres

  redis:
    image: guestbook-redis
    restart: unless-stopped
    volumes: ["redis:/data"]
    healthcheck:
      <<: *check
      test: redis-cli -e ping

volumes:
  db:
  redis:
