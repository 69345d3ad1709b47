# Writes keys and settings for an OpenSSH server and client. Ciphers and windows keep their defaults.
ssh-keygen -q -t ed25519 -N '' -f host_key
ssh-keygen -q -t ed25519 -N '' -f client_key
echo "remote $(cat host_key.pub)" > known_hosts
cat > sshd_config << END
ListenAddress 127.0.0.1:2200
HostKey $PWD/host_key
AuthorizedKeysFile $PWD/client_key.pub
AuthenticationMethods publickey
StrictModes no
PidFile $PWD/sshd.pid
Subsystem sftp internal-sftp
END
# Copies share the open connection, so their times include no login.
cat > ssh_config << END
HostName 127.0.0.1
Port 2201
HostKeyAlias remote
UserKnownHostsFile $PWD/known_hosts
IdentityFile $PWD/client_key
IdentitiesOnly yes
BatchMode yes
ControlPath control
END
