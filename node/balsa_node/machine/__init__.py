"""The agent that runs on every machine of a multi-machine cluster."""
