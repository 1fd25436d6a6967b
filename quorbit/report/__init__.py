"""Presents results to users: terminal summaries, HTML pages, figures, the globe, event logs and exports."""
