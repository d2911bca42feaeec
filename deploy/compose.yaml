# Three nodes on one machine, with TLS and a log-in. They share an embedded log.
#
#   skopeo copy oci-archive:IMAGE.oci.tar docker-daemon:dataprism:latest
#   docker compose -f deploy/compose.yaml up -d
#   docker compose -f deploy/compose.yaml cp a:/etc/dataprism/ca.pem .
#   docker compose -f deploy/compose.yaml cp a:/etc/dataprism/admin.token .
#   dataprism login https://localhost:7070 --ca-file ca.pem --token-file admin.token
x-node: &node
  image: ${DATAPRISM_IMAGE:-dataprism:latest}
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  # A node that is asked to stop first hands over its work.
  stop_grace_period: 2m
  depends_on:
    init: {condition: service_completed_successfully}

services:
  # Makes the certificates, secrets and settings. It keeps those that are there, and renews the certificates.
  init:
    image: ${DATAPRISM_IMAGE:-dataprism:latest}
    command: [init, a, b, c, --alias, localhost, --folder, /etc/dataprism, --log, "embedded:/srv/dataprism/log"]
    volumes: ["keys:/etc/dataprism"]

  a:
    <<: *node
    command: [node, --config, /etc/dataprism/hosts/a/dataprism.yaml]
    ports: ["127.0.0.1:7070:7070", "127.0.0.1:5433:5433"]
    volumes: ["keys:/etc/dataprism:ro", "log:/srv/dataprism", "a:/var/lib/dataprism"]

  b:
    <<: *node
    command: [node, --config, /etc/dataprism/hosts/b/dataprism.yaml]
    ports: ["127.0.0.1:7071:7070", "127.0.0.1:5434:5433"]
    volumes: ["keys:/etc/dataprism:ro", "log:/srv/dataprism", "b:/var/lib/dataprism"]

  c:
    <<: *node
    command: [node, --config, /etc/dataprism/hosts/c/dataprism.yaml]
    ports: ["127.0.0.1:7072:7070", "127.0.0.1:5435:5433"]
    volumes: ["keys:/etc/dataprism:ro", "log:/srv/dataprism", "c:/var/lib/dataprism"]

volumes: {keys: {}, log: {}, a: {}, b: {}, c: {}}
