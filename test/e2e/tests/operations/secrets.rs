//! Tests that tokens and stored data are never disclosed to unauthorised parties.

use prism_test_kit::{long, needs};

use super::{in_own_network, run};

#[test]
#[long]
fn revoking_a_token_by_value_does_not_log_its_secret() {
    run(r#"first; api=$(sed -n 's/^prismd is ready: //p' s1.out)
ada=$(on s1 token create ada); ben=$(on s1 token create ben)
on s1 token revoke "$ada"
http-request -f -X DELETE -H "Authorization: Bearer $(cat s1/data/token)" "$api/api/v1/tokens/$ben"
lacks 'ada|ben' on s1 token ls
lacks "${ada##*_}|${ben##*_}" cat s1.log"#);
}

#[test]
#[needs(root, iproute2)]
fn sending_a_token_over_remote_http_requires_opt_in() {
    in_own_network(
        r#"ip addr add 192.0.2.1/32 dev lo; echo '192.0.2.1 lab' > hosts; mount --bind hosts /etc/hosts
python3 -u -m http.server --bind 192.0.2.1 8008 > began 2> asked & soon test -s began
export PRISM_TOKEN=secret
for host in 192.0.2.1 lab; do fails 'in clear text' on laptop --api http://$host:8008 job ls; done
fails 'in clear text' on laptop context add lab --api http://192.0.2.1:8008
lacks GET cat asked
PRISM_CLEAR_TEXT=1 ends 2 on laptop --api http://lab:8008 job ls; soon grep GET asked"#,
    );
}

#[test]
#[long]
#[needs(root)]
fn saved_tokens_and_data_in_a_world_readable_dir_are_private() {
    run(
        r#"umask 022; mkdir -p s1/data; first; submit s1 --wait --env WORD=correct-horse -- true
on s1 token create ada > ada; on s1 server join-token > join; on s1 server bootstrap-token > common
same "$(stat -c %a ada join common s1/data | xargs)" '600 600 600 755'
grep -rq correct-horse s1/data; cd s1/data
echo correct-horse > open
same "$(setpriv --reuid=65534 --regid=65534 --clear-groups grep -rls correct-horse .)" ./open; cd ../.."#,
    );
}

#[test]
#[long]
#[needs(openssl)]
fn a_certificate_for_another_host_does_not_replace_a_valid_one() {
    run(
        r#"issue() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj "/CN=$1" -addext "subjectAltName=$2" 2> /dev/null; }
shown() { openssl s_client -connect "$(sed -n 's|^prismd is ready: https://||p' s1.out)" < /dev/null 2> /dev/null; }
issue first IP:127.0.0.1; first --tls-cert=cert --tls-key=key
issue wiki DNS:wiki.example; soon grep 'shares no names' s1.log; says '^subject=.*first' shown
issue second DNS:lab,IP:127.0.0.1; soon says '^subject=.*second' shown"#,
    );
}

#[test]
#[long]
fn events_record_token_scopes_and_quota_changes() {
    run(
        r#"first; on s1 namespace create team --cpu 4; on s1 namespace set team --cpu 400
on s1 token revoke "$(on s1 token create night --role admin --namespace team --expires-in 1d)"
says 'created: role admin, namespaces team, valid for 2[34]h' on s1 events -o ndjson --kind token.created
says 'revoked: role admin, namespaces team' on s1 events -o ndjson --kind token.revoked
says 'cpu 400; previously: cpu 4"' on s1 events -o ndjson --kind namespace.changed"#,
    );
}
