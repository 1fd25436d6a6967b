"""`--worlds`: one chain on the ground and in orbit."""
