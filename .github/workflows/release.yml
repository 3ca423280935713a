# For a tag such as v0.2.0, attaches the packages, the Python wheel and the image to a release.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The runners' C library is too new for packages that install on Debian 12.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --cgroupns host --volume /var/lib/docker
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - name: Check that the tag names the version
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Check that the changelog dates the release
        run: grep -A 2 -xF "## ${GITHUB_REF_NAME#v}" CHANGELOG.md | grep '^Released on '
      - run: make package image PGO=1
      - name: Check that the program needs only glibc 2.34
        run: |
          needed=$(objdump -T target/shipped/starling | grep -o 'GLIBC_[0-9.]*' | sort -V | tail -1)
          printf '%s\n' "$needed" GLIBC_2.34 | sort --check -V
      - name: Save the image
        run: |
          version=${GITHUB_REF_NAME#v}
          docker tag starling:latest "starling:$version"
          docker save starling:latest "starling:$version" |
            gzip >"target/package/starling-image-$version-$(dpkg --print-architecture).tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/package
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: dist
          merge-multiple: true
      - run: python3 -m pip wheel --no-deps --wheel-dir dist ./driver/python
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd dist && sha256sum starling* >SHA256SUMS)
          awk '/^## / { section++; next } section == 1' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes-file notes.md
