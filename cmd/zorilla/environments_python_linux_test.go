package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsPython(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "python3-venv", "python3-dev", "gcc")
	atBareHost(t, "environments/python", "TOOLS="+testbed.Venv(t, "uv", "uv"))
}
