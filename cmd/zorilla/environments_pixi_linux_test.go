package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestEnvironmentsPixi(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/pixi", "PIXI="+testbed.Conda(t, "pixi", "pixi"))
}
