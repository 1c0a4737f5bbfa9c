version: "3.8"
services:
  web:
    image: busybox:1.35
    environment: {A: 1, B: 2}
    labels: [a=1]
    ports: ["80:80", "443:443"]
    volumes: ["bb:/b", "zz:/z"]
    networks: {back: {aliases: [one]}}
    dns: [192.0.2.1]
    secrets: [token]
    logging: {driver: json-file, options: {max-size: 1m}}
    deploy: {replicas: 3, labels: {a: 1, b: 1}, placement: {constraints: [node.role==worker]}}
    healthcheck: {test: [CMD, "true"], interval: 5s}
  same: {image: busybox, volumes: ["aa:/a", "zz:/z"]}
networks: {back: }
volumes: {zz: , bb: , aa: }
secrets: {token: {file: storage/password}}
