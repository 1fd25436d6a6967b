"""Step schedules: the fuzzer orders deliveries, timers and restarts one by one, and then tests recovery on a fair
network."""
