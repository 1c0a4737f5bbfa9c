# Traefik on port 80. It finds the services with the label traefik.enable=true, and routes requests to them.
services:
  traefik:
    image: traefik:v3.7
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      - --entrypoints.web.address=:80
    ports: ["80:80"]
    networks: [proxy]
    volumes:
      # Traefik gets pyswarm's API here. With the source /run/pyswarm/discovery.sock, it can only read.
      - /var/run/docker.sock:/var/run/docker.sock:ro
    deploy:
      placement:
        constraints: [node.role == manager] # the sockets of workers do not list services

  whoami:
    image: traefik/whoami
    networks: [proxy]
    deploy:
      replicas: 3
      labels:
        traefik.enable: "true"
        traefik.http.routers.whoami.rule: PathPrefix(`/`)
        traefik.http.services.whoami.loadbalancer.server.port: "80"
        # Send requests to the virtual IP, which follows an update at once. Traefik reads the tasks' own addresses only
        # every 15 s, and sends requests to stopped tasks in the meantime.
        traefik.swarm.lbswarm: "true"

networks:
  proxy: {name: proxy}
