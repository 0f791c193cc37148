"""Conversion of V8 CPU and heap profiles (Chrome, Node, Deno, Bun)."""
