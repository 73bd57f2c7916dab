# Three nodes that form one cluster. On one machine this is only for trying things out; see README.md.
#
# JOIN_TOKEN is the token that `dps-node cluster invite` prints in the first container.
# With S3_ACCESS_KEY, S3_SECRET_KEY and S3_BUCKETS, other services can use S3 at http://node1:9000 at once.
name: dps-node

x-node: &node
  image: dps-node
  restart: unless-stopped
  # Longer than a node needs to finish its work.
  stop_grace_period: 2m
  # By default, Docker keeps a log of any size.
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: '2' }

x-s3: &s3
  DPS_S3_LISTEN: 0.0.0.0:9000
  # Other containers need no TLS. If you publish this port, see ../docs/how-to/s3.md#move-from-minio first.
  DPS_S3_PLAIN_HTTP_FROM: private
  DPS_S3_ACCESS_KEY: ${S3_ACCESS_KEY:-}
  DPS_S3_SECRET_KEY: ${S3_SECRET_KEY:-}

services:
  node1:
    <<: *node
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      <<: *s3
      DPS_NODE_NAME: node1
      DPS_NETWORK_ANNOUNCE: /dns4/node1/tcp/4101
      DPS_S3_BUCKETS: ${S3_BUCKETS:-}
    ports:
      - '4180:4180'
    volumes:
      - node1:/data

  node2:
    <<: *node
    environment:
      <<: *s3
      DPS_NODE_NAME: node2
      DPS_NETWORK_ANNOUNCE: /dns4/node2/tcp/4101
      DPS_CLUSTER_JOIN: ${JOIN_TOKEN:-}
    volumes:
      - node2:/data

  node3:
    <<: *node
    environment:
      <<: *s3
      DPS_NODE_NAME: node3
      DPS_NETWORK_ANNOUNCE: /dns4/node3/tcp/4101
      DPS_CLUSTER_JOIN: ${JOIN_TOKEN:-}
    volumes:
      - node3:/data

volumes:
  node1:
  node2:
  node3:
