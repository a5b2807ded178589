package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsPoetry(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/poetry", "TOOLS="+testbed.Venv(t, "python-tools", "uv", "poetry", "pipenv"))
}

func TestEnvironmentsNode(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/node")
}
