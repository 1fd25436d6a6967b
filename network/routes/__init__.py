"""Routing: least-delay routes over links that change with time, and link schedules for networks in which messages must
wait."""
