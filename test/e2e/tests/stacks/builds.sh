# A Git repository `shop` whose service is built on the image $base.
git init -q -b main shop
cat > shop/compose.yaml << 'END'
services:
  web:
    build: {context: ., args: {PLACE: /app}}
    command: sleep 900
    init: true
    x-prism: {update: {min_healthy: 100ms}}
END
echo notes > shop/.dockerignore; touch shop/notes

# commit VERSION [INSTRUCTION]
commit() {
    echo "$1" > shop/version
    printf '%s\n' "FROM $base" 'ARG PLACE' 'COPY . $PLACE/' "${2:-}" > shop/Dockerfile
    git -C shop add .; git -C shop -c user.name=Anna -c user.email=anna@example.test commit -qm "$1"
}
from_files() { (cd shop && prismctl stack up "$@" 2>&1); }
from_git() { prismctl stack up -p shop --git "file://$PWD/shop#main" "$@" 2>&1; }
runs() { same "$(wl exec shop-web -- sh -c 'test ! -e /app/notes && cat /app/version')" "$1"; }
