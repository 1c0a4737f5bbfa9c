# A stack in the form that tutorials for Docker Swarm use. Nothing in it is specific to pyswarm.
version: "3.8"
services:
  traefik:
    image: traefik:v3.7
    command:
      - --api.insecure=true
      - --providers.swarm=true
      - --providers.swarm.exposedbydefault=false
      - --entrypoints.web.address=:80
    ports:
      - "80:80"
      - "8080:8080"
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
    networks:
      - web
    deploy:
      placement:
        constraints:
          - node.role == manager
  whoami:
    image: traefik/whoami
    networks:
      - web
    deploy:
      replicas: 2
      labels:
        - traefik.enable=true
        - traefik.http.routers.whoami.rule=PathPrefix(`/`)
        - traefik.http.services.whoami.loadbalancer.server.port=80
networks:
  web:
    driver: overlay
