# A three-member cluster on one machine, with etcd's flags and without TLS or authentication. For a new cluster, prefer compose/compose.yml.
#
#   docker compose --project-name litecd --file deploy/docker-compose.yml up --detach
#   litectl --endpoints 127.0.0.1:2379,127.0.0.1:2479,127.0.0.1:2579 endpoint status --write-out table
#
# To survive a machine failure, run each member on a separate machine.
x-member: &member
  image: litecd
  # m1 builds the image for all members: concurrent builds of one tag conflict.
  pull_policy: never
  restart: unless-stopped
  # Give in-flight requests time to finish.
  stop_grace_period: 30s
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true

x-cluster: &cluster
  ETCD_DATA_DIR: /var/lib/litecd/data
  ETCD_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: litecd-compose
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  # Keep a day of history, so that disconnected watchers can resume.
  ETCD_AUTO_COMPACTION_RETENTION: "24"

services:
  m1:
    <<: *member
    # "npm run release" creates this folder.
    build: ../release/container
    pull_policy: build
    environment:
      <<: *cluster
      ETCD_NAME: m1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://m1:2379
    ports:
      - 127.0.0.1:2379:2379
    volumes:
      - m1:/var/lib/litecd
  m2:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: m2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://m2:2379
    ports:
      - 127.0.0.1:2479:2379
    volumes:
      - m2:/var/lib/litecd
  m3:
    <<: *member
    environment:
      <<: *cluster
      ETCD_NAME: m3
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://m3:2379
    ports:
      - 127.0.0.1:2579:2379
    volumes:
      - m3:/var/lib/litecd

volumes:
  m1:
  m2:
  m3:
