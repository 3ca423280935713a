# Secures the nodes of compose.yaml with TLS and login. Name both files in every command:
#
#   export COMPOSE_FILE=compose.yaml:compose.secure.yaml
#   docker compose up --detach                                 makes the secret the first time
#   docker compose run --rm shell                              opens a CQL shell as admin
#   docker compose exec -T north1 starling secret ca > ca.pem  the CA for drivers
#   docker compose exec north1 starling secret password        the password of admin
#
# The console is at https://127.0.0.1:7080. docs/how-to/containers.md describes how to
# secure the nodes if they have already run without this file.
x-secured: &secured
  command: [serve]
  environment:
    STARLING_SECURITY__SECRET_FILE: /etc/starling/secret
    # True only while an open cluster is being secured.
    STARLING_LISTEN__INSECURE: ${STARLING_LISTEN__INSECURE:-false}
  volumes: ["secret:/etc/starling:ro"]
  depends_on:
    secret: {condition: service_completed_successfully}

services:
  # Writes the secret unless it exists, and exits. A new volume that is mounted at /data belongs to
  # the image's user, so this needs no root.
  secret:
    image: ${STARLING_IMAGE:-starling:latest}
    command: [secret, new, /data/secret, --if-missing]
    volumes: ["secret:/data"]
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}

  north1: *secured
  north2: *secured
  north3: *secured
  south1: *secured
  south2: *secured
  node: *secured

  shell:
    volumes: ["secret:/etc/starling:ro"]

volumes:
  secret:
