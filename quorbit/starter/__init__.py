"""The starter project that `quorbit init` copies. Its modules are linted and type-checked like all others."""
