"""Properties of the placement, on drawn cluster files."""
