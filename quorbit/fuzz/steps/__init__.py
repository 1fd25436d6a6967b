"""Step schedules: one message, timer or restart after the other, in any order, and then a fair network."""
