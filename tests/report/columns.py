"""Reads the globe's packed columns, as `columns.js` does in the browser."""

import zlib

import numpy as np


def unpack(manifest, blob, name):
    """Read one column from a blob. A quantised column is returned as floats, with NaN for missing values."""
    column, content = manifest[name], zlib.decompress(blob)
    count = int(np.prod(column["shape"], dtype=np.int64))
    values = np.frombuffer(content, f"<{column['type']}", count, column["at"]).reshape(column["shape"])
    if "scale" not in column:
        return values
    scale = column["scale"]
    factor = unpack(manifest, blob, scale)[:, None] if isinstance(scale, str) else scale
    return np.where(values == column["none"], np.nan, values * factor)
