//! Tests changing a sandbox's network rules.

#[test]
fn new_network_rules_apply_to_new_and_open_connections() {
    super::on_machine(
        "",
        r#"server --allow-plain; sb create --name box
python3 -uc '
import socket
server, peers = socket.create_server(("127.0.0.1", 0)), []; print(server.getsockname()[1])
while True: peers.append(server.accept())' > port &
soon test -s port; rule=host.prism.internal:$(cat port); connect="exec 3<> /dev/tcp/${rule/://}"
fails 'without a network' sb update box --network $rule
sb stop box; sb update box --network $rule; sb start box
inside "$connect; echo open; while echo >&3; do sleep 0.02; done" > out & soon grep open out
sb update box --network none; ends 1 inside "$connect"; soon test ! -e /proc/$!
sb update box --network $rule; inside "$connect"; sb rm box
"#,
    );
}
