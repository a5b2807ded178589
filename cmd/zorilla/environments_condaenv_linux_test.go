package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func TestEnvironmentsInstalledConda(t *testing.T) {
	requireLong(t)
	atBareHost(t, "environments/condaenv", "CONDA="+testbed.Conda(t, "conda", "conda"))
}
