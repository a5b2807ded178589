name: nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  plan:
    runs-on: ubuntu-latest
    outputs:
      matrix: ${{ steps.list.outputs.matrix }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - id: list
        run: |
          matrix=$(.ci/suites --matrix)
          echo "matrix=$matrix" >>"$GITHUB_OUTPUT"
  suite:
    name: ${{ matrix.suite }}
    needs: plan
    strategy:
      fail-fast: false
      matrix: ${{ fromJSON(needs.plan.outputs.matrix) }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.timeout }}
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /root --volume /tmp # see test.yml
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/testbed
        with:
          # Each run tries new seeds, and prints them. A repeated job gets the same ones.
          run: .ci/suites --round ${{ github.run_number }} ${{ matrix.suite }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.suite }}
          include-hidden-files: true
          path: |
            /src/.git/suites/*.log
            /src/**/testdata/fuzz
  race:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /root --volume /tmp # see test.yml
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/testbed
        with: {run: .ci/race ./backends/... ./gat/... ./launcher/... ./overlay/... ./pilot/... ./staging/... ./cmd/zorilla/internal/...}
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - run: .ci/tool govulncheck -tags ec2 ./...
