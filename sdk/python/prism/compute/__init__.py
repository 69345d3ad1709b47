"""Sandboxes, jobs, sweeps and remote function calls through the HTTP API."""
