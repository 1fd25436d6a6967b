"""The interactive globe. `quorbit.report.globe.page` joins its JavaScript, CSS, shaders and coastline into a page."""
