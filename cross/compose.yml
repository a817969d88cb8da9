# A meeting point that others can reach, and a node of a room: what of it a machine runs is named.
#
#   docker compose --file cross/compose.yml up --detach relay     # on a machine that the others can reach, port 4001
#   WARREN_MEET=/dns4/meet.example.net/tcp/4001 docker compose --file cross/compose.yml up --detach node
#
# Or podman-compose instead of `docker compose`, but not Debian 12's: 1.0.3 cannot give containers the host's network.
# Keys live in the volumes: `down` keeps them, `down --volumes` does not.
name: warren

x-warren: &warren
  image: ${WARREN_IMAGE:-warren:latest}
  # A container's own network is behind one NAT more.
  network_mode: host
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped

services:
  relay:
    <<: *warren
    command: [relay, --no-stdin, "--room=${WARREN_ROOM-home}"]
    volumes: ["relay:/var/lib/warren"]

  node:
    <<: *warren
    command: [run, --no-stdin, "--room=${WARREN_ROOM-home}", "--bootstrap=${WARREN_MEET:-/ip4/127.0.0.1/tcp/4001}"]
    volumes: ["node:/var/lib/warren"]

volumes:
  relay: {}
  node: {}
