//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/launcher"
)

// TestMain lets the test binary act as the example and, under another name, as the pilot.
func TestMain(m *testing.M) {
	if status, ran := launcher.RunRole(os.Args); ran {
		os.Exit(status)
	}
	testscript.Main(m, map[string]func(){"api": main, "zorilla-pilot": func() {}})
}

func TestScript(t *testing.T) {
	pilot, err := exec.LookPath("zorilla-pilot")
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Dir: ".",
		Setup: func(env *testscript.Env) error {
			env.Setenv("HOME", filepath.Join(env.WorkDir, ".home"))
			env.Setenv("ZORILLA_PILOT", pilot)
			return nil
		},
	})
}
