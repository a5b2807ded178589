package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func TestEnvironmentsPixi(t *testing.T) {
	requireLong(t)
	atBareHost(t, "environments/pixi", "PIXI="+testbed.Conda(t, "pixi", "pixi"))
}
