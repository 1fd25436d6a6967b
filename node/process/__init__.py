"""Runs one replica as an operating-system process (a node), which talks to other nodes through an MQTT broker."""
