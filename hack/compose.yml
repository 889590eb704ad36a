# Three rkv nodes on one machine, with TLS and users. `./hack/startup.sh --docker` builds the image and
# starts them, `./hack/startup.sh --down` removes everything.
#
# Node 1 founds the cluster. `invitations` runs once, and gives each other node what it needs to join.
# `docker compose exec node-1 rkv status` uses the command line as root.
# To replace a node, set its RKV_ID_n and RKV_JOIN_n in hack/.env: see docs/start/install.md.
#
# Nodes redirect clients to names under .localhost. Outside of the containers, rkv, curl and
# browsers resolve these to this machine; inside, they are aliases of the containers. The ports are
# the same, so redirects work in both places.

x-node: &node
  image: ${RKV_IMAGE:-rkv:local}
  restart: unless-stopped
  # On SIGTERM a node transfers its leadership, completes its requests and syncs its log, which
  # takes some seconds at most.
  stop_grace_period: 30s
  read_only: true
  # `rkv` buffers standard input there.
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node-1:
    <<: *node
    environment:
      RKV_SECURE: "true"
      RKV_ID: ${RKV_ID_1:-1}
      RKV_JOIN: ${RKV_JOIN_1:-}
      RKV_RAFT_ADDR: 0.0.0.0:${RKV_RAFT_PORT_1:-10001}
      RKV_RAFT_ADVERTISE_ADDR: node-1:${RKV_RAFT_PORT_1:-10001}
      RKV_SERVER_ADDR: 0.0.0.0:${RKV_HTTP_PORT_1:-10002}
      RKV_SERVER_ADVERTISE_ADDR: node-1.localhost:${RKV_HTTP_PORT_1:-10002}
      # For `rkv` in this container.
      RKV_ENDPOINTS: &endpoint https://node-1.localhost:${RKV_HTTP_PORT_1:-10002}
      RKV_CACERT: /data/client/ca.crt
      RKV_CERT: /data/client/root.crt
      RKV_KEY: /data/client/root.key
    ports:
      - 127.0.0.1:${RKV_RAFT_PORT_1:-10001}:${RKV_RAFT_PORT_1:-10001}
      - 127.0.0.1:${RKV_HTTP_PORT_1:-10002}:${RKV_HTTP_PORT_1:-10002}
    volumes: ["node-1:/data"]
    networks:
      rkv:
        aliases: [node-1.localhost]

  invitations:
    <<: *node
    restart: "no"
    # Does nothing if the files exist: then node 1 needs the others before it can answer.
    entrypoint: [/usr/bin/rkv, --timeout, 2m, node, invite, /data/2, /data/3]
    environment:
      RKV_ENDPOINTS: *endpoint
      RKV_CACERT: /node-1/client/ca.crt
      RKV_CERT: /node-1/client/root.crt
      RKV_KEY: /node-1/client/root.key
    volumes: ["node-1:/node-1:ro", "invitations:/data"]
    networks: [rkv]
    healthcheck:
      disable: true
    depends_on:
      node-1:
        condition: service_started

  node-2:
    <<: *node
    environment:
      RKV_SECURE: "true"
      RKV_ID: ${RKV_ID_2:-2}
      RKV_JOIN: ${RKV_JOIN_2:-}
      RKV_JOIN_TOKEN_FILE: /invitations/2
      RKV_RAFT_ADDR: 0.0.0.0:${RKV_RAFT_PORT_2:-10003}
      RKV_RAFT_ADVERTISE_ADDR: node-2:${RKV_RAFT_PORT_2:-10003}
      RKV_SERVER_ADDR: 0.0.0.0:${RKV_HTTP_PORT_2:-10004}
      RKV_SERVER_ADVERTISE_ADDR: node-2.localhost:${RKV_HTTP_PORT_2:-10004}
    ports:
      - 127.0.0.1:${RKV_RAFT_PORT_2:-10003}:${RKV_RAFT_PORT_2:-10003}
      - 127.0.0.1:${RKV_HTTP_PORT_2:-10004}:${RKV_HTTP_PORT_2:-10004}
    volumes: ["node-2:/data", "invitations:/invitations:ro"]
    networks:
      rkv:
        aliases: [node-2.localhost]
    depends_on: &invited
      invitations:
        condition: service_completed_successfully

  node-3:
    <<: *node
    environment:
      RKV_SECURE: "true"
      RKV_ID: ${RKV_ID_3:-3}
      RKV_JOIN: ${RKV_JOIN_3:-}
      RKV_JOIN_TOKEN_FILE: /invitations/3
      RKV_RAFT_ADDR: 0.0.0.0:${RKV_RAFT_PORT_3:-10005}
      RKV_RAFT_ADVERTISE_ADDR: node-3:${RKV_RAFT_PORT_3:-10005}
      RKV_SERVER_ADDR: 0.0.0.0:${RKV_HTTP_PORT_3:-10006}
      RKV_SERVER_ADVERTISE_ADDR: node-3.localhost:${RKV_HTTP_PORT_3:-10006}
    ports:
      - 127.0.0.1:${RKV_RAFT_PORT_3:-10005}:${RKV_RAFT_PORT_3:-10005}
      - 127.0.0.1:${RKV_HTTP_PORT_3:-10006}:${RKV_HTTP_PORT_3:-10006}
    volumes: ["node-3:/data", "invitations:/invitations:ro"]
    networks:
      rkv:
        aliases: [node-3.localhost]
    depends_on: *invited

networks:
  rkv:

volumes:
  invitations:
  node-1:
  node-2:
  node-3:
