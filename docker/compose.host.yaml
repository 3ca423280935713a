# Publishes the CQL ports of all five nodes of compose.yaml, and makes drivers discover them.
# It is for applications on a host without a route to the containers, as with Docker Desktop:
#
#   export COMPOSE_FILE=compose.yaml:compose.host.yaml
#   docker compose up --detach
#
# Stock drivers in other containers then discover addresses that they cannot reach. Nodes that
# --scale adds are not published. The Node.js and Go drivers use only one node.
services:
  north1:
    environment:
      STARLING_CQL__ADVERTISE: 127.0.0.1
      STARLING_CQL__ADVERTISE_PORT: ${CQL_PORT:-9042}
  north2:
    environment:
      STARLING_CQL__ADVERTISE: 127.0.0.1
      STARLING_CQL__ADVERTISE_PORT: ${NORTH2_CQL_PORT:-9043}
    ports: ["127.0.0.1:${NORTH2_CQL_PORT:-9043}:9042"]
  north3:
    environment:
      STARLING_CQL__ADVERTISE: 127.0.0.1
      STARLING_CQL__ADVERTISE_PORT: ${NORTH3_CQL_PORT:-9044}
    ports: ["127.0.0.1:${NORTH3_CQL_PORT:-9044}:9042"]
  south1:
    environment:
      STARLING_CQL__ADVERTISE: 127.0.0.1
      STARLING_CQL__ADVERTISE_PORT: ${SOUTH_CQL_PORT:-9242}
  south2:
    environment:
      STARLING_CQL__ADVERTISE: 127.0.0.1
      STARLING_CQL__ADVERTISE_PORT: ${SOUTH2_CQL_PORT:-9243}
    ports: ["127.0.0.1:${SOUTH2_CQL_PORT:-9243}:9042"]
