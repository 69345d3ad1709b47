"""Durable agents. The `prism` package exports the public names."""
