package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsApptainer(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "busybox-static")
	atBareHost(t, "environments/apptainer", "APPTAINER="+testbed.Conda(t, "apptainer", "apptainer"))
}
