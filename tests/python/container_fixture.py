"""Starts the image with Testcontainers: container_fixture.py IMAGE SCHEMA_DIRECTORY

Prints the keys of `app.t`, and the seconds from the start of the container to that result.
"""

import json
import sys
import time

from cassandra.cluster import Cluster
from testcontainers.core.config import testcontainers_config
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy
from timeouts import TIMEOUTS

image, schema = sys.argv[1:]
# Ryuk, which removes leftover containers, would need a registry.
testcontainers_config.ryuk_disabled = True

container = (
    DockerContainer(image)
    .with_command("serve --insecure --advertise 127.0.0.1 --init-dir /init")
    .with_volume_mapping(schema, "/init")
    .waiting_for(LogMessageWaitStrategy("ready: clients").with_poll_interval(0.1))
)
# `with_exposed_ports` would publish this open database on all addresses of the host.
container.ports["9042"] = ("127.0.0.1", None)

started = time.monotonic()
with container, Cluster(["127.0.0.1"], container.get_exposed_port(9042), **TIMEOUTS) as cluster:
    keys = [row.k for row in cluster.connect().execute("SELECT k FROM app.t")]
    print(json.dumps({"keys": keys, "seconds": time.monotonic() - started}))
