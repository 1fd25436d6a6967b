"""The protocols, one file each. `quorbit.node.protocol_registry` finds them by name."""
