name: Test

on: pull_request

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: swift:6.3-bookworm
      # Tests mount small disks and make network namespaces.
      options: --init --privileged --shm-size 1g
    env:
      LANG: C.UTF-8
    steps:
      - name: Install git and make
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends ca-certificates git make
          git config --system safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          # Tests compare with earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/run
