"""What `quorbit sky` computes from a network alone: coverage, reach, handovers and cuts."""
