# Two replicas on one node share a folder of uploads. docs/guides/uploads.md goes on to NFS and S3.
name: shop
services:
  web:
    build: .
    x-routes: [{host: shop.example.com, port: 8000}]
    volumes: [uploads:/uploads]
    deploy: {replicas: 2}
volumes:
  uploads:
    labels:
      pyswarm.volume.sharing: all
      pyswarm.volume.standby: 5m
      pyswarm.volume.placement: move
