//! Secrets as variables and files.

use crate::bash;

#[test]
fn a_secret_reaches_its_task_and_is_stored_nowhere_in_the_clear() {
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
fn runs_without_a_server_have_secrets_too() {
    bash(
        r#"echo local-sesame-$$ | prismctl secret set key
same "$(prismctl run --secret key -- 'echo $KEY | rev' | rev)" local-sesame-$$
same "$(grep -rsl local-sesame-$$ .. /dev/shm/prism-*)" ""
prismctl secret rm key; fails 'secret set' prismctl run --secret key -- true"#,
    );
}
