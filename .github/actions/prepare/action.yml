name: Prepare the container
description: Lets git use the checkout, and starts a Docker engine in a privileged Debian container.

runs:
  using: composite
  steps:
    # The checkout belongs to the runner's user, and the job runs as root.
    - shell: bash
      run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
    # The tests mount their own paths and dial containers, so the runner's engine is of no use.
    - shell: bash
      run: |
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends docker.io docker-compose
        if mountpoint --quiet /run/docker.sock; then umount /run/docker.sock; fi
        rm -f /run/docker.sock
        setsid dockerd >/var/log/dockerd.log 2>&1 &
        timeout 60 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done' ||
          { cat /var/log/dockerd.log; exit 1; }
