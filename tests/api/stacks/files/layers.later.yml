version: "3.8"
services:
  web:
    image: busybox:1.36
    command: ["sleep", "9"]
    environment: [B=3, C=4]
    labels: {b: 2}
    ports: ["8080:80", "443:8443"]
    volumes: ["aa:/zz"]
    networks: {back: {aliases: [two]}}
    dns: [192.0.2.2]
    logging: {options: {max-file: "2"}}
    deploy: {replicas: 1, labels: [b=2], placement: {constraints: [node.role==manager]}}
    healthcheck: {interval: 9s}
  same: {hostname: same}
  new: {image: busybox}
