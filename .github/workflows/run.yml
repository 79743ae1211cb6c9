# ci.yml calls this workflow to run one command in a clean clone. It has not run on GitHub yet.
name: Run a command

on:
  workflow_call:
    inputs:
      name:
        description: The name under which the logs of a failure are kept.
        type: string
        required: true
      command:
        type: string
        required: true
      container:
        description: An image with apt. If it is empty, the command runs on the runner, with Docker.
        type: string
        required: true
      runner:
        type: string
        default: ubuntu-24.04

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    container:
      image: ${{ inputs.container }}
      # Some tests create network namespaces and mounts. The init process reaps orphans.
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - name: Prepare the container
        if: inputs.container != ''
        run: |
          apt-get update
          DEBIAN_FRONTEND=noninteractive apt-get install -y git make python3 ca-certificates
          git config --system safe.directory '*'
          # The sanitizers of Debian 12 fail with the runner's 32 bits of address randomization.
          echo 28 >/proc/sys/vm/mmap_rnd_bits
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The ages of the long tests are counted in commits.
          persist-credentials: false
      - name: Install micromamba for scripts/setup
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The other containers test the toolchain that scripts/setup provides.
      - name: Install GCC 16 and CMake 4.4
        if: inputs.container == '' || inputs.container == 'debian:12'
        run: |
          prefix=$RUNNER_TEMP/toolchain
          micromamba create -y -q -p "$prefix" -c conda-forge gxx_impl_linux-64=16 cmake=4.4
          mkdir "$prefix/path"
          for name in cc c++ gcc; do
            printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "$prefix/bin/x86_64-conda-linux-gnu-$name" \
              >"$prefix/path/$name"
          done
          chmod +x "$prefix"/path/*
          ln -s "$prefix"/bin/cmake "$prefix"/bin/ctest "$prefix"/bin/cpack "$prefix/path"
          ln -s "$prefix"/bin/x86_64-conda-linux-gnu-gcc-ar "$prefix/path/gcc-ar"
          ln -s "$prefix"/bin/x86_64-conda-linux-gnu-gcc-ranlib "$prefix/path/gcc-ranlib"
          echo "$prefix/path" >>"$GITHUB_PATH"
      - run: ${{ inputs.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ inputs.name }}
          path: |
            build/**/*.log
            build/*/failures
            !build/tools
