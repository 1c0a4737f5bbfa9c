"""The agent's sessions with the managers."""
