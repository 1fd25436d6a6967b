"""The commands of the `quorbit` CLI, each a function whose signature declares its options. `quorbit.cli` lists them.

A command reads its input, calls one library function, and prints. Results go to stdout, everything else to stderr.
"""
