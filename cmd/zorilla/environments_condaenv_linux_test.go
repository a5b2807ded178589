package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsInstalledConda(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/condaenv", "CONDA="+testbed.Conda(t, "conda", "conda"))
}
