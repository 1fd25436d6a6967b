"""Routing: least-delay routes over links that change with time, and contact plans for sparse networks."""
