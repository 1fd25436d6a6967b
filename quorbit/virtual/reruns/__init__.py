"""Short reruns of a finished run with something changed, which measure what that change does."""
