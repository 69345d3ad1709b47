//! Tests passing secrets as environment variables and files.

use prism_test_kit::long;

use super::bash;

#[test]
fn a_secret_reaches_its_task_and_is_never_stored_in_plaintext() {
    bash(
        r#"server; worker far; prismctl node cordon first
fails 'secret set' prismctl job submit --secret api-key -- true
echo open-sesame | prismctl secret set api-key
job 'secrets: [api-key, {name: api-key, file: /run/key}]' 'command: echo $API_KEY | rev; rev /run/key; stat -c %a /run/key; echo $API_KEY' > said
same "$(grep -c emases-nepo said)" 2; grep -x 444 said
ends 1 job 'secrets: [api-key]' 'command: printf "{\"a\":\"$API_KEY\"}\n"; echo "error $API_KEY" >&2; false' 2>> said
for look in events 'secret ls' 'job get it' 'job results it' 'explain it.0'; do prismctl $look -o json; done >> said
prismctl backup all.prism
same "$(grep -rsl open-sesame . ~ $XDG_DATA_HOME)" ""
sb create --name box --secret api-key; inside 'test $API_KEY = open-sesame'; sb rm box"#,
    );
}

#[test]
#[long]
fn local_runs_support_secrets() {
    bash(
        r#"echo local-sesame-$$ | prismctl secret set key
same "$(prismctl run --secret key -- 'echo $KEY | rev' | rev)" local-sesame-$$
same "$(grep -rsl local-sesame-$$ .. /dev/shm/prism-*)" ""
fails 'same header' job 'secrets: [{name: key, host: a.test}, {name: other, host: a.test}]' 'command: ls'
prismctl secret rm key; fails 'secret set' prismctl run --secret key -- true"#,
    );
}

#[test]
#[long]
fn secrets_and_volumes_are_namespaced_and_audited() {
    bash(
        r#"registry; server; prismctl namespace create other
token=$(prismctl token create other --role admin --namespace other)
echo open-sesame | prismctl secret set key; prismctl volume create kept --size 1Mi
other() { PRISM_TOKEN=$token PRISM_NAMESPACE=$1 "${@:2}"; }
for namespace in other default; do
    for words in 'secret rm key' 'volume rm kept' 'run --secret key -- true'; do fails namespace other $namespace prismctl $words; done
    same "$(other $namespace prismctl secret ls | grep key; other $namespace prismctl volume ls | grep kept)" ""
done
prismctl secret rm key; prismctl volume rm kept; prismctl image pull $at/one; prismctl image rm $at/one
prismctl events --kind audit -o json > said
for op in secret_{set,remove} volume_{put,remove} image_{pull,remove}; do grep -q $op said; done"#,
    );
}

#[test]
fn an_escaped_secret_is_masked_too() {
    bash(
        r#"echo 'pä"ss\wo/rd' | prismctl secret set key
echo 'import json, os, urllib.parse as u; k = os.environ["KEY"]; print(json.dumps(k), repr(k), u.quote(k))' > say.py
same "$(prismctl run --secret key say.py | tr -s '*')" "\"*\" '*' *""#,
    );
}
