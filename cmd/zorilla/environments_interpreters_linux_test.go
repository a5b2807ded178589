package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsR(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/r", "R="+testbed.Conda(t, "r", "r-base", "r-renv", "r-jsonlite"))
}

func TestEnvironmentsJulia(t *testing.T) {
	long.Require(t)
	artifacts := t.TempDir()
	server := httptest.NewServer(http.FileServer(http.Dir(artifacts)))
	t.Cleanup(server.Close)
	atBareHost(t, "environments/julia", "JULIA="+testbed.Conda(t, "julia", "julia"), "ARTIFACTS="+artifacts, "ARTIFACTS_URL="+server.URL)
}
