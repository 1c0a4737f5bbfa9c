"""Non-blocking input and output in the relay process. The proxy (`ingress.relay`) and the DNS server share it."""
