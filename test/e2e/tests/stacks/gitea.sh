# Deploys from the Gitea in $gitea, through a webhook of each content type. Follows binds.sh.
export GITEA_WORK_DIR=$PWD/gitea GITEA_CUSTOM=$PWD/gitea/custom
mkdir -p gitea/custom/conf; cat > gitea/custom/conf/app.ini << END
[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = loopback
[cron.update_checker]
ENABLED = false
END
"$gitea" migrate > gitea.log
"$gitea" admin user create --username anna --password test-password --email anna@example.test --must-change-password=false
"$gitea" web &>> gitea.log & gitea_pid=$!
site=http://anna:test-password@127.0.0.1:3000
gitea_api() { curl_fetch "$site/api/v1/$1" "${@:2}"; }
soon gitea_api version; gitea_api user/repos --json '{"name": "shop", "private": true}'

# push VERSION. The commit message has characters that a form must encode.
push() {
    echo "services: {web: {image: tiny, command: sleep 900, init: true, environment: {VERSION: $1},
        x-prism: {update: {min_healthy: 100ms}}}}" > shop/compose.yaml
    git -C shop add .; git -C shop -c user.name=Anna -c user.email=anna@example.test commit -qm "$1: café & 100% a+b"
    git -C shop push -q "$site/anna/shop.git" main
}
git init -q -b main shop; push first
prismctl stack up --engine prism -p shop --git "$site/anna/shop.git#main"
prismctl stack get shop --webhook -o json > webhook

for type in json form; do
    gitea_api repos/anna/shop/hooks -o hook --json "{\"type\": \"gitea\", \"active\": true, \"events\": [\"push\"], \"config\":
        {\"content_type\": \"$type\", \"url\": \"$(field url < webhook)\", \"secret\": \"$(field secret < webhook)\"}}"
    push $type; soon says "^$type\$" wl exec shop-web -- sh -c 'echo $VERSION'
    gitea_api "repos/anna/shop/hooks/$(field id < hook)" -X DELETE
done
kill $gitea_pid; wait $gitea_pid
