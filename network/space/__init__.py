"""Geometry: the positions of satellites and ground stations, and the links between them."""
