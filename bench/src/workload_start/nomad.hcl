# By default, Nomad checks for updates and probes cloud metadata addresses, Consul, Vault and Docker.
disable_update_check = true
log_level            = "WARN"

client {
  # Nomad cannot detect the CPU frequency of some virtual machines.
  cpu_total_compute = 4000

  options = {
    "driver.allowlist"     = "raw_exec"
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
  }
}

consul {
  auto_advertise   = false
  client_auto_join = false
  server_auto_join = false
}

plugin "raw_exec" {
  config {
    enabled = true
  }
}
