"""Studies: run variants of a scenario repeatedly, compare them statistically, and report the findings."""
