"""The commands for the gateway, its users, and logins."""
