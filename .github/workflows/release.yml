# A tag such as v1.2.3 becomes a release: the program for each platform, with the pilots
# for all sites inside, as archives and as Python wheels.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: actions/setup-go@v5
        with: {go-version: "1.26.x"}
      - run: go test ./...
      - run: go run ./cmd/zorilla-release dist --out "$RUNNER_TEMP/dist"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes "$RUNNER_TEMP"/dist/*
        env: {GH_TOKEN: "${{ github.token }}"}
      - uses: actions/upload-artifact@v4
        with: {name: wheels, path: "${{ runner.temp }}/dist/*.whl"}
  # This job runs only if the repository's variable confirms that it owns the Python package's name.
  wheels:
    if: vars.PYTHON_PACKAGE == 'zorilla-grid'
    needs: build
    runs-on: ubuntu-latest
    environment: python
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v4
        with: {name: wheels, path: dist}
      - uses: pypa/gh-action-pypi-publish@release/v1
