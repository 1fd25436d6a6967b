"""Makes a study's runs, on this machine or a cluster, and stores each as a row."""
