"""The transport model beside the kernel's TCP and aioquic: see `python -m benchmarks.transport --help`."""
