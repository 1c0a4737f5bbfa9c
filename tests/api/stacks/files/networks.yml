version: "3.8"
services:
  front:
    image: busybox
    networks: [public, back]
  middle:
    image: busybox
    networks:
      back: {aliases: [api, cache]}
      default:
  host: {image: busybox, networks: [nodes]}
  alone: {image: busybox}
networks:
  default: {driver: overlay, driver_opts: {encrypted: "true"}}
  back:
    attachable: true
    internal: true
    labels: [a=b]
    ipam: {config: [{subnet: 198.51.100.0/24}]}
  public: {external: true, name: web}
  nodes: {external: true, name: host}
  unused:
