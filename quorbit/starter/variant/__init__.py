"""The variant that `quorbit init --from` writes. The command replaces HotStuff by the chosen protocol."""
