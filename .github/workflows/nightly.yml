name: nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  suites:
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container:
      image: golang:1.26-bookworm
      options: --privileged --init --volume /root --volume /tmp # see test.yml
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/testbed
        with: {run: .ci/suites --all}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          include-hidden-files: true
          path: |
            /src/.git/suites/*.log
            /src/**/testdata/fuzz
  vulnerabilities:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.26.x", check-latest: true}
      - run: .ci/tool govulncheck -tags ec2 ./...
