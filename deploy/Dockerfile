# An image with one node. Build it from the root of the project:
#
#   docker build -f deploy/Dockerfile -t dps-node .
FROM node:22-slim AS package
WORKDIR /src
COPY . .
RUN npm ci --no-audit --no-fund
RUN mkdir /package && npm pack --pack-destination /package

FROM node:22-slim
RUN --mount=type=bind,from=package,source=/package,target=/package \
  npm install --global --no-audit --no-fund --cache /tmp/npm /package/*.tgz && rm -rf /tmp/npm
# The user "node" of the base image has the id 1000.
RUN install -d -o node -g node -m 700 /data
USER node
VOLUME /data
ENV DPS_PATH=/data \
  DPS_API_LISTEN=0.0.0.0:4180 \
  DPS_NETWORK_MDNS=false \
  DPS_LOG_FORMAT=json
# Nodes connect to 4101, browsers and programs to 4180. 9000 is for S3, if DPS_S3_LISTEN names it.
EXPOSE 4101 4180 9000
HEALTHCHECK --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:4180/ready').then(({ ok }) => process.exit(ok ? 0 : 1))"]
STOPSIGNAL SIGTERM
CMD ["dps-node"]
