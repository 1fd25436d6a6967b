"""An alias of `quorbit.report.trace.excerpts` (excerpts of a run's event log), kept so that old imports work."""

from quorbit.report.trace.excerpts import *  # noqa: F403
