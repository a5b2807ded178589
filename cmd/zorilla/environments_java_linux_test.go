package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// TestEnvironmentsJava sends a Java runtime to a host without one: from jlink, and as a conda package.
func TestEnvironmentsJava(t *testing.T) {
	long.Require(t)
	atBareHost(t, "environments/java")
}
