"""Networks and published ports: their checks and findings, and the state that nodes receive about them."""
