package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func TestEnvironmentsPoetry(t *testing.T) {
	requireLong(t)
	atBareHost(t, "environments/poetry", "TOOLS="+testbed.Venv(t, "python-tools", "uv", "poetry", "pipenv"))
}

func TestEnvironmentsNode(t *testing.T) {
	requireLong(t)
	atBareHost(t, "environments/node")
}
