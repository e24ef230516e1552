# Three members on one machine, for development: `docker compose up --wait`. Set the image first.
# There is no TLS, so the client ports are published on loopback only.
x-member: &member
  image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
  user: "65534:65534"
  restart: unless-stopped
  environment:
    ETCD_DATA_DIR: /var/lib/etcd/default
    ETCD_INITIAL_CLUSTER: etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_AUTO_REJOIN: "true"
    ETCD_QUOTA_COMPACTION: "70"
    ETCD_QUOTA_RESERVE: "10"
    ETCD_AUTO_COMPACTION_RETENTION: 1h
  healthcheck:
    test: [CMD, etcd-ctl, endpoint, health, --command-timeout=3s]
    interval: 5s
    timeout: 10s
    start_period: 1m

services:
  etcd-0:
    <<: *member
    command:
      - etcd
      - --name=etcd-0
      - --advertise-client-urls=http://etcd-0:2379
      - --initial-advertise-peer-urls=http://etcd-0:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["etcd-0:/var/lib/etcd"]
  etcd-1:
    <<: *member
    command:
      - etcd
      - --name=etcd-1
      - --advertise-client-urls=http://etcd-1:2379
      - --initial-advertise-peer-urls=http://etcd-1:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["etcd-1:/var/lib/etcd"]
  etcd-2:
    <<: *member
    command:
      - etcd
      - --name=etcd-2
      - --advertise-client-urls=http://etcd-2:2379
      - --initial-advertise-peer-urls=http://etcd-2:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["etcd-2:/var/lib/etcd"]

volumes:
  etcd-0:
  etcd-1:
  etcd-2:
