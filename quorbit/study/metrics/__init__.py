"""What a study measures: metrics, their units, and their statistics."""
