"""Matplotlib figures of a run, shared by the report, exported files and notebooks. `gallery` lists them."""

import logging

# Silence matplotlib's warning that it uses a temporary folder because the home directory is read-only. The filter must
# be installed before any module imports matplotlib.
logging.getLogger("matplotlib").addFilter(lambda record: record.funcName != "_get_config_or_cache_dir")
