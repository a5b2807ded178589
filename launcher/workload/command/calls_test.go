//go:build unix

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAllCalls(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"build/sim": "\x7fELF",
		"inner.sh":  "#!/bin/sh\n./inner.sh\nbuild/sim\n",
		"plain":     "build/sim\n",
		"tool.py":   "#!/usr/bin/python3\nbuild/sim\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	// The result says how the line uses build/sim, followed by the value of LD_LIBRARY_PATH.
	for line, want := range map[string]string{
		"build/sim 1":                          "starts",
		"mpirun --hostfile hosts build/sim":    "starts",
		"cd build && ./sim":                    "starts",
		`"$SLURM_SUBMIT_DIR/build/sim" 1`:      "starts",
		"true; ./inner.sh":                     "starts",
		"bash plain":                           "starts",
		"cat plain inner.sh":                   "",
		"true; ./tool.py":                      "",
		"ldd build/sim":                        "names",
		"if true; then ./inner.sh; fi":         "conditional",
		"env LD_LIBRARY_PATH=/a build/sim":     "starts /a",
		"LD_LIBRARY_PATH=/a true; build/sim":   "starts",
		"LD_LIBRARY_PATH=$(exit 1) ./inner.sh": "starts $LD_LIBRARY_PATH",

		"export LD_LIBRARY_PATH=$PWD/lib:$LD_LIBRARY_PATH; build/sim": "starts " + dir + "/lib:$LD_LIBRARY_PATH",
	} {
		c, err := Read(dir, []string{line})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, call := range c.AllCalls() {
			for i, word := range call.Words {
				switch {
				case call.File(word) != filepath.Join(dir, "build", "sim"):
				case call.Conditional:
					got = "conditional"
				case call.Starts(i):
					got = strings.TrimSpace("starts " + call.LibraryPath)
				default:
					got = "names"
				}
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
