# The owner starts this workflow by hand, for a tag: see "Publish a release" in CONTRIBUTING.md.
name: Release

on: workflow_dispatch

permissions: {}

concurrency: release

defaults:
  run:
    shell: bash

jobs:
  # It can publish nothing, and restores no cache that another workflow has written.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    outputs:
      image: ${{ steps.check.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of the packages upgrade from earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - id: check
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          packaging/check-release.sh "${GITHUB_REF#refs/tags/}" "$image"
          echo "image=$image" >> "$GITHUB_OUTPUT"
      - run: make dist test-dist
        env:
          IMAGE: ${{ steps.check.outputs.image }}
      - name: Collect the files that have checksums
        working-directory: dist
        run: |
          mkdir release
          awk '{print $2}' checksums.txt | xargs cp -t release checksums.txt
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # the release and its files
      packages: write # the image and the charts
      id-token: write # signs the attestations
      attestations: write
    env:
      IMAGE: ${{ needs.build.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6 # .ci/tool compiles crane
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: dist
      # It comes first, so that a repository that cannot have attestations publishes nothing.
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/checksums.txt
      - id: push
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          .ci/tool helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          packaging/publish.sh dist "$IMAGE" "${GITHUB_REF_NAME#v}" >> "$GITHUB_OUTPUT"
        env:
          TOKEN: ${{ github.token }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.push.outputs.image }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.IMAGE }}/charts/ackproxy
          subject-digest: ${{ steps.push.outputs.ackproxy }}
      - uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ env.IMAGE }}/charts/ackproxy-inject
          subject-digest: ${{ steps.push.outputs.ackproxy-inject }}
      - name: Publish the files
        run: |
          # The release exists if the owner has drafted it, or if this job is repeated.
          if gh release view "$GITHUB_REF_NAME" > /dev/null; then
            gh release upload "$GITHUB_REF_NAME" dist/* --clobber
            gh release edit "$GITHUB_REF_NAME" --draft=false
          else
            gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "ackproxy ${GITHUB_REF_NAME#v}" \
              --notes "See [the changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          fi
        env:
          GH_TOKEN: ${{ github.token }}
