"""The measurements behind benchmarks/README.md and docs/large-jobs.md: `make benchmarks`."""

import os

# As the command line does, and before NumPy and Pydantic are loaded. NumPy's idle threads would count as CPU time.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
