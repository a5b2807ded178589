# Pushing a tag such as v1.2.3 publishes a release. The release has the program for each platform,
# as an archive and as a Python wheel. Each program contains the pilots for all architectures.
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
        with: {go-version: "1.27.x", check-latest: true}
      - name: Take the release notes from the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME%%-*}" '/^## / { found = $2 == version; next } found' cmd/zorilla/docs/changelog.md >"$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
      - run: go test -timeout 30m ./...
      - run: go run ./cmd/zorilla-release dist --out "$RUNNER_TEMP/dist"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease=${{ contains(github.ref_name, '-') }} --notes-file "$RUNNER_TEMP/notes.md" "$RUNNER_TEMP"/dist/*
        env: {GH_TOKEN: "${{ github.token }}"}
      - uses: actions/upload-artifact@v4
        with: {name: wheels, path: "${{ runner.temp }}/dist/*.whl"}
  # This job runs only if the variable PYTHON_PACKAGE confirms that the project owns the name on PyPI.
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
