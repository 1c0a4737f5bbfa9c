"""Routes: the router's service, image and state, certificates, traffic and canary updates."""
