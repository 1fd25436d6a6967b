"""What a study compares: its factors, variants and repetitions."""
