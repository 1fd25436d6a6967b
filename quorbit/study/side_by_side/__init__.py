"""What a figure of several runs needs of scenarios: their labels, and the runs that a study can repeat."""
