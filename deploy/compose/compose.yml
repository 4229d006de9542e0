# A three-member cluster with TLS and authentication on one machine, for evaluation or as a template. In this folder, run:
#
#   docker compose up --detach
#   docker compose run --rm init
#
# The second command creates the cluster, and is run only once. docs/guides/deployment.md explains how to connect. To survive a machine
# failure, run each member on a separate machine.
name: litecd-cluster

x-container: &container
  image: litecd
  # member1 builds the image for all services: concurrent builds of one tag conflict.
  pull_policy: never
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true

x-member: &member
  <<: *container
  command: [join, member1, member2, member3, --token-file=/var/lib/litecd-token/join-token, --wait-for-token]
  restart: unless-stopped
  # Give in-flight requests time to finish.
  stop_grace_period: 30s
  # The image's own health check needs a client certificate, and the image has no curl.
  healthcheck:
    test:
      - CMD
      - bash
      - -c
      - exec 3<>/dev/tcp/127.0.0.1/2381 && printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3 && head -n 1 <&3 | grep ' 200 '

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/litecd/data
  ETCD_LISTEN_METRICS_URLS: http://127.0.0.1:2381

services:
  member1:
    <<: *member
    # "npm run release" creates this folder.
    build: ../../release/container
    pull_policy: build
    environment: &first
      <<: *settings
      ETCD_ADVERTISE: member1
    ports:
      - 127.0.0.1:2379:2379
    volumes:
      - member1:/var/lib/litecd
      - token:/var/lib/litecd-token:ro
  member2:
    <<: *member
    environment:
      <<: *settings
      ETCD_ADVERTISE: member2
    ports:
      - 127.0.0.1:2479:2379
    volumes:
      - member2:/var/lib/litecd
      - token:/var/lib/litecd-token:ro
  member3:
    <<: *member
    environment:
      <<: *settings
      ETCD_ADVERTISE: member3
    ports:
      - 127.0.0.1:2579:2379
    volumes:
      - member3:/var/lib/litecd
      - token:/var/lib/litecd-token:ro

  # Creates the cluster in member1's volume and shares the join token. The profile excludes this service from "docker compose up".
  init:
    <<: *container
    profiles: [init]
    entrypoint:
      - sh
      - -ec
      - |
        token=/var/lib/litecd-token/join-token
        if [ -e $$token ]; then
          echo "The cluster already exists. A member with an empty volume rejoins by itself: run docker compose up --detach" >&2
          exit 2
        fi
        litecd init --no-serve "$$@"
        cp "$$ETCD_DATA_DIR/join-token" $$token.new
        mv $$token.new $$token
      - init
    environment: *first
    volumes:
      - member1:/var/lib/litecd
      - token:/var/lib/litecd-token

volumes:
  member1:
  member2:
  member3:
  token:
