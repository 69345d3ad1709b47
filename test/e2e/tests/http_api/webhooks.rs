//! Verifies webhooks with the Standard Webhooks library.

use prism_test_kit::{every_test, long, needs};

use super::bash;

every_test!(needs(api_clients, curl, jq));

fn with_receiver(script: &str) {
    bash(&format!(
        "$tools/bin/python $here/receiver.py & soon test -s url; prismctl webhook set it $(< url) > secret\n{script}"
    ));
}

#[test]
#[long]
fn a_delivery_is_retried_without_blocking_others() {
    with_receiver(
        r#"prismctl webhook test it; echo 500 > status-hard; echo 410 > status-unwanted
job hard false; soon grep '^500 .* hard: job.failed' got
job unwanted true; job easy true
counts() { ask webhooks/it | jq -e "[.delivered, .pending, .dropped] == [$1]"; }
soon counts 1,1,1; restart KILL; rm status-hard; soon counts 2,0,1
same "$(grep hard got | cut -d' ' -f2 | sort -u | wc -l) $(grep -c easy got)" "1 1"
prismctl events --kind webhook.dropped | grep 410"#,
    );
}

#[test]
fn a_webhook_receives_only_matching_events_from_its_namespace() {
    with_receiver(
        r#"ask webhooks/it | jq '.labels = {tell: "yes"}' | answers 200 webhooks/it -X PUT -d @-; grep -Ff secret answer
fails 'not a valid label' prismctl webhook set it $(< url) --label 'a!=b'
prismctl namespace create other
job foreign true '"namespace": "other", "labels": {"tell": "yes"},'; over foreign
for _ in 1 2 3; do job plain true; over plain; answers 200 jobs/plain -X DELETE; done
job meant true '"labels": {"tell": "yes"},'; soon grep meant got; same "$(wc -l < got)" 1
token=$(ask tokens -d '{"name": "guest", "role": "submitter", "namespaces": ["other"]}' | jq -r .token)
same "$(ask webhooks | jq -c .items)" '[]'; answers 404 'webhooks/it?namespace=default'
answers 403 webhooks/own -X PUT -d "{\"url\": \"$(< url)\"}""#,
    );
}

#[test]
fn a_webhook_receives_the_events_of_agents_and_pipelines() {
    with_receiver(
        r#"prismctl webhook set it $(< url) --event agent.created,pipeline.completed,condition
echo '{pipeline: steps, stages: [{job: only, command: "true"}]}' > steps.yaml
prismctl pipeline submit steps.yaml; soon grep 'steps: pipeline.completed' got
prismctl agent run helper --detach --python none --rights '{}' --cpu 10m -- sleep 600
soon grep 'helper: agent.created' got"#,
    );
}

#[test]
fn a_paused_webhook_sends_nothing_until_it_is_set_again() {
    with_receiver(
        r#"mkdir left; (cd left; exec $tools/bin/python $here/receiver.py) & soon test -s left/url
ask tokens -d '{"name": "leaver", "role": "operator"}' > leaver
PRISM_TOKEN=$(jq -r .token leaver) prismctl webhook set left $(< left/url) > left/secret
prismctl token revoke $(jq -r .id leaver) --pause
for name in one two; do job $name true; soon grep "$name: job.completed" got; done
fails paused prismctl webhook test left; test ! -e left/got
prismctl webhook set left $(< left/url); soon grep 'one: job.completed' left/got"#,
    );
}

#[test]
fn a_late_410_from_the_previous_url_does_not_drop_a_message() {
    with_receiver(
        r#"mkdir new; cp secret new; (cd new; exec $tools/bin/python $here/receiver.py) & soon test -s new/url
touch hold; echo 410 > status-it; job it true; soon grep ^410 got
prismctl webhook set it $(< new/url); rm hold; soon grep 'it: job.completed' new/got"#,
    );
}

#[test]
#[long]
#[needs(openssl)]
fn a_receiver_with_tls_gets_messages_once_its_certificate_is_trusted() {
    bash(
        r#"issue() { openssl req -x509 -newkey ed25519 -nodes -subj /CN=$1 -keyout $1.key -out $1.pem "${@:2}" 2> /dev/null; }
issue root; issue web -CA root.pem -CAkey root.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
$tools/bin/python $here/receiver.py web.pem web.key & soon test -s url; prismctl webhook set it $(< url) > secret
job it true; fails certificate prismctl webhook test it; test ! -e got
SSL_CERT_FILE=$PWD/root.pem restart TERM; soon grep 'it: job.completed' got
prismctl webhook set it $(sed s/localhost/127.0.0.1/ url); fails certificate prismctl webhook test it"#,
    );
}
