# 16 nodes on one machine: one that the others know by name, and 15 that know nothing else. Prometheus and Grafana.
# bench/README.md says how to start it.
name: warren-study

x-node: &node
  image: ${WARREN_IMAGE:-warren:latest}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [rooms]
  # `talk`, `impair` and `launch` find the nodes by it, whatever the engine calls them.
  labels: {warren.study: node}
  mem_limit: 96m
  restart: unless-stopped
  stop_grace_period: 5s
  # What is checked is said by the image.
  healthcheck: {interval: 10s}

services:
  # No secret of it has to be known: who is at the name shows when it is reached.
  meet:
    <<: *node
    command:
      - relay
      - --room=study
      - --no-stdin
      - --no-mdns
      - --no-portmap
      - --metrics=0.0.0.0:9464

  node:
    <<: *node
    deploy:
      # The default, but podman-compose starts a single one where it is not said.
      mode: replicated
      replicas: 15
    command:
      - run
      - --room=study
      - --bootstrap=/dns4/meet/udp/4001/quic-v1
      - --bootstrap=/dns4/meet/tcp/4001
      - --listen=/ip4/0.0.0.0/udp/4001/quic-v1
      - --listen=/ip4/0.0.0.0/tcp/4001
      - --no-stdin
      - --no-mdns
      - --no-portmap
      - --metrics=0.0.0.0:9464

  prometheus:
    # podman finds images of a registry by their whole names only.
    image: docker.io/prom/prometheus:v3.5.0
    networks: [rooms, outside]
    read_only: true
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    networks: [rooms, outside]
    depends_on: [prometheus]
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    volumes:
      - ../grafana/datasource.yml:/etc/grafana/provisioning/datasources/warren.yml:ro
      - ../grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/warren.yml:ro
      - ../grafana/warren.json:/var/lib/grafana/dashboards/warren.json:ro

networks:
  # Nodes reach each other and nobody else.
  rooms:
    internal: true
  outside: {}

volumes:
  prometheus: {}
