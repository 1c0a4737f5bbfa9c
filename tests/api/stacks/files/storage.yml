# Volumes, secrets and configs.
version: "3.8"
services:
  db:
    image: busybox
    volumes:
      - data:/data
      - ./storage:/relative:ro
      - /var/run/docker.sock:/var/run/docker.sock
      - /trailing/:/trailing/
      - ~/home:/home
      - /anonymous
      - named:/named:nocopy
      - type: volume
        source: elsewhere
        target: /elsewhere
        read_only: true
        volume: {nocopy: true}
      - {type: bind, source: ./storage, target: /slave, bind: {propagation: rslave}}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1000000}}
    secrets:
      - password
      - {source: key, target: /etc/key, uid: "33", gid: "33", mode: 0440}
    configs:
      - site
      - {source: old, target: /etc/old, mode: 0o400}
volumes:
  data:
  named:
    name: "{{.Task.Slot}}-data"
    driver: local
    driver_opts: {type: nfs, o: "addr=192.0.2.1,rw", device: ":/export", count: 3}
    labels: [a=b]
  elsewhere: {external: true, name: shared}
secrets:
  password: {file: ./storage/password}
  key: {external: true}
configs:
  site: {file: storage/site.conf, name: site-v2, template_driver: golang, labels: {a: b}}
  old: {external: {name: old-site}}
