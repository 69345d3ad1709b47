//! Runs instances on a Docker engine.
