# An agent that saves a file in its first run, and answers each call with that file and its fence.
# Perl without modules starts faster than any other interpreter that every Debian host has.

sub call {
    my ($name, $body) = @_;
    my $length = length $body;
    for (1 .. 600) {
        socket my $api, 1, 1, 0 or die "socket: $!";    # AF_UNIX, SOCK_STREAM
        if (connect $api, pack 'S Z108', 1, $ENV{PRISM_AGENT_SOCKET}) {
            syswrite $api, "POST /v1/$name HTTP/1.1\r\nHost: agent\r\nConnection: close\r\nContent-Length: $length\r\n\r\n$body";
            my $reply = join '', <$api>;
            return $reply if $reply =~ m{^HTTP/1.1 200};
            die "$name: $reply" if $reply =~ /"retryable":false/;
        }
        select undef, undef, undef, 0.1;
    }
    die "$name: no answer";
}

$SIG{PIPE} = 'IGNORE';
my $path = "$ENV{PRISM_AGENT_DIR}/notes";
unless (-e $path) {
    open my $file, '>', $path or die "$path: $!";
    print $file "$ENV{PRISM_AGENT} in run $ENV{PRISM_FENCE}";
    close $file or die "$path: $!";
    call 'checkpoint', '{}';
}
for my $turn (1 .. 1000) {
    my $step = call 'step', qq({"name": "receive-$turn", "token": "only", "receive": {"subject": "wake", "timeout": "30d"}});
    my ($call) = $step =~ /"call":"([^"]+)"/ or die "not a call: $step";
    open my $file, '<', $path or die "$path: $!";
    my $notes = <$file>;
    call 'step', qq({"name": "reply-$turn", "token": "only", "reply": {"call": "$call", "result": {"notes": "$notes", "fence": $ENV{PRISM_FENCE}}}});
}
