"""Options of the Python driver's `Cluster` for a busy machine, in seconds."""

TIMEOUTS = {"connect_timeout": 30, "control_connection_timeout": 30}
