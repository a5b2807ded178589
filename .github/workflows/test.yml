name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  hermetic:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
    runs-on: ${{ matrix.os }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - run: go vet ./...
      - run: go test -timeout 30m ./... # the job daemons also uses the race detector
  windows:
    runs-on: windows-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: "1.27.x", check-latest: true}
      - run: go vet ./...
      - name: the first command of the README
        run: Invoke-Expression (Select-String '^go run ' README.md)[0].Line
      - name: the quick start, which reads through zorilla-last
        run: |
          go build -o $env:RUNNER_TEMP ./cmd/zorilla ./cmd/zorilla-pilot
          mkdir $env:RUNNER_TEMP/demo; cd $env:RUNNER_TEMP/demo
          Set-Content square.py 'import sys; print(int(sys.argv[1]) ** 2)'
          ../zorilla.exe run --array 1-10 python square.py '{}'
          Get-Content zorilla-last/tasks.csv
      - run: go test -timeout 40m ./...
  daemons:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: golang:1.27-bookworm
      # The testbed creates namespaces and mounts. Its overlays cannot be stored on the container's own
      # overlay, so they need volumes. Orphaned processes need a process 1 that reaps them.
      options: --privileged --init --volume /root --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: ./.github/actions/testbed
        with: {run: .ci/run}
