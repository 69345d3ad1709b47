"""Calls other agents over the A2A protocol."""
