"""Message delivery: the channels, faults and queued links that decide whether and when each message arrives."""
