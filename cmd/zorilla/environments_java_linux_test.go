package main

import "testing"

// TestEnvironmentsJava sends a Java runtime to a host without one: from jlink, and as a conda package.
func TestEnvironmentsJava(t *testing.T) {
	requireLong(t)
	atBareHost(t, "environments/java")
}
