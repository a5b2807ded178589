package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func TestEnvironmentsApptainer(t *testing.T) {
	requireLong(t)
	testbed.Require(t, "busybox-static")
	atBareHost(t, "environments/apptainer", "APPTAINER="+testbed.Conda(t, "apptainer", "apptainer"))
}
