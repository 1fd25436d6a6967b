"""Saturation studies: find the highest load that each variant sustains, and measure latency around it."""
