program() {
    echo listening
    step hear '"receive": {}'
    call complete '{}'
}
start_server; launch chat
client=$(agent token chat --for client)
as_client() { PRISM_TOKEN=$client prismctl agent "$@"; }
as_client send chat hello
says listening as_client logs chat --follow
says COMPLETED as_client get chat
