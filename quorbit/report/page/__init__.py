"""The HTML pages that `quorbit report` writes for runs and emulations."""
