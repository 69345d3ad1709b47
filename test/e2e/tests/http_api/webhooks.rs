//! Webhooks, verified by the library of Standard Webhooks.

use super::bash;

fn receiving(lines: &str) {
    bash(&format!(
        "$tools/bin/python $here/receiver.py & soon test -s url; prismctl webhook set it $(< url) > secret\n{lines}"
    ));
}

#[test]
fn a_message_is_tried_until_it_arrives_and_holds_up_no_other() {
    receiving(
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
fn a_webhook_gets_what_it_asks_for_of_its_own_namespace() {
    receiving(
        r#"ask webhooks/it | jq '.labels = {tell: "yes"}' | answers 200 webhooks/it -X PUT -d @-; grep -Ff secret answer
fails 'cannot be a label' prismctl webhook set it $(< url) --label 'a!=b'
prismctl namespace create other
job foreign true '"namespace": "other", "labels": {"tell": "yes"},'; over foreign
for _ in 1 2 3; do job plain true; over plain; answers 200 jobs/plain -X DELETE; done
job meant true '"labels": {"tell": "yes"},'; soon grep meant got; same "$(wc -l < got)" 1
token=$(ask tokens -d '{"name": "guest", "role": "submitter", "namespaces": ["other"]}' | jq -r .token)
same "$(ask webhooks | jq -c .items)" '[]'; answers 404 'webhooks/it?namespace=default'
answers 403 webhooks/own -X PUT -d "{\"url\": \"$(< url)\"}""#,
    );
}
