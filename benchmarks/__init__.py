"""The measurements behind benchmarks/README.md and docs/speed.md: `make benchmarks`."""
