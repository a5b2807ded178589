package main

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestMacScripts runs the scripts in testdata/macos. The suite macos runs them on Linux too.
func TestMacScripts(t *testing.T) {
	if runtime.GOOS != "darwin" {
		t.Skip("needs macOS: run .ci/suites macos")
	}
	t.Parallel()
	testscript.Run(t, params(t, filepath.Join("testdata", "macos")))
}
