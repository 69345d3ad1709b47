//! Tests network rules that name methods and paths, with Git and the server in `git_server.py`.

use prism_test_kit::every_test;

every_test!(needs(root, curl, iproute2, openssl));

const START_GIT_SERVER: &str = concat!(
    include_str!("world.sh"),
    "git init -qb main repo.git\n",
    "git -C repo.git -c user.name=a -c user.email=a@b commit -q --allow-empty -m first\n",
    "git -C repo.git config http.receivepack true\n",
    "ip netns exec world /usr/bin/python3 - 2> /dev/null << 'END' &\n",
    include_str!("git_server.py"),
    "END\n",
    "soon curl --cacert root.pem https://good.test:8443\n",
);

#[test]
fn request_rules_let_git_fetch_but_not_push() {
    super::on_machine(
        START_GIT_SERVER,
        r#"echo open-sesame | prismctl secret set key; repo=good.test:8443/repo.git
clone_and() {
    job 'secrets: [{name: key, host: "good.test:8443"}]' \
        "network: ['GET $repo/info/refs?service=git-upload-pack', 'POST $repo/git-upload-pack']" \
        "command: git clone -q https://$repo copy && cd copy && $1"
}
same "$(clone_and 'git log --format=%s')" first
clone_and '! git push origin main:other 2>&1' > pushed
grep "remote: .* allows GET $repo/info/refs" pushed
fails "blocked access to POST $repo/git-receive-pack" clone_and "curl -fsd x https://$repo/git-receive-pack""#,
    );
}
