"""The MQTT connection to a real broker, and the real-time clock."""
