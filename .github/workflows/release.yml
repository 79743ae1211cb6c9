# This workflow publishes a tag, as docs/development/releasing.md describes. It has not run on
# GitHub yet. `make test-chart` checks it with actionlint.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: |
          : "${REGISTRY:?set this repository variable to HOST/path}"
          scripts/release --check --tag "$GITHUB_REF_NAME" --registry "$REGISTRY"

  ci:
    needs: check
    uses: ./.github/workflows/ci.yml

  publish:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install micromamba for scripts/setup
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make release TAG="$GITHUB_REF_NAME" REGISTRY="$REGISTRY"
      - name: Publish the images, the chart and the files
        env:
          GH_TOKEN: ${{ github.token }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        # A release candidate does not move the tag of its series, such as 1.0. Helm uses the
        # credentials of Docker.
        run: |
          version=$(cat VERSION)
          case $version in
          *-*) tags=$version prerelease=true ;;
          *) tags="$version ${version%.*}" prerelease=false ;;
          esac
          printenv REGISTRY_PASSWORD |
            docker login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}"
          for tag in $tags; do
            for suffix in "" -redis -memcached; do
              docker tag "loomcache:$tag$suffix" "$REGISTRY/loomcache:$tag$suffix"
              docker push "$REGISTRY/loomcache:$tag$suffix"
            done
          done
          build/tools/helm/bin/helm push "build/dist/$version/loomcache-$version.tgz" \
            "oci://$REGISTRY/charts"
          awk -v version="$version" '/^## / { on = $2 == version; next } on' CHANGELOG.md |
            gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$prerelease" \
              --title "LoomCache $version" --notes-file - "build/dist/$version"/*
