//! An SSH server that maps sessions, SFTP and port forwards to API calls.
