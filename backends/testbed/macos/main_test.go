package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// packages have code for macOS, or depend on it closely.
const packages = `./gat/x/filelock ./overlay/transport ./staging ./staging/changes ./staging/disk ./staging/snapshot ./staging/spool
	./pilot/access ./pilot/executor ./pilot/host/loginenv ./pilot/host/sessiondir ./pilot/process/...
	./launcher/record ./launcher/results/...`

// scripts selects the main uses among the scripts of cmd/zorilla.
const scripts = `^TestMacScripts$|^TestScripts$/^(run|sweep|exit|files|output|interrupt|detach|session|gc|jobscript|rerun|umask)$`

// TestMacOS runs tests of the module with its code for macOS.
func TestMacOS(t *testing.T) {
	long.Require(t)
	skip.UnlessLinux(t, "it emulates macOS on Linux")
	run := func(t *testing.T, args ...string) string {
		var output bytes.Buffer
		if err := goTest(t.Context(), "../../..", &output, append([]string{"-short", "-count=1"}, args...)...); err != nil {
			t.Fatalf("%v\n%s", err, &output)
		}
		return output.String()
	}

	t.Run("packages", func(t *testing.T) { t.Log(run(t, strings.Fields(packages)...)) })
	t.Run("scripts", func(t *testing.T) {
		// This test is skipped on Linux, so it shows that the overlay has had its effect.
		if output := run(t, "-v", "-run", scripts, "./cmd/zorilla"); !strings.Contains(output, "--- PASS: TestMacScripts") {
			t.Errorf("TestMacScripts has not run:\n%s", output)
		}
	})
}
