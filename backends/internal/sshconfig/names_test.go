package sshconfig_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
)

func TestNames(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	if got := sshconfig.Names(home); got != nil {
		t.Errorf("Names without a configuration = %q, want nil", got)
	}
	for name, text := range map[string]string{
		"config":        "# Host no\nHost lab \"das 5\"\n  HostName x\nInclude more.d/*.conf ~/.ssh/own missing\nhost=gpu[1]\nMatch host q\nHost * !bad\n",
		"more.d/a.conf": "HOST\tnode*\nInclude ../config\n", // an Include cycle must not loop
		"own":           "Host own\n",
	} {
		file := filepath.Join(home, ".ssh", name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got := sshconfig.Names(home)
	for _, want := range []string{"lab", "das 5", "node*", "own", "*"} {
		if !slices.Contains(got, want) {
			t.Errorf("%q is not among %q", want, got[:min(len(got), 20)])
		}
	}
	for name, want := range map[string]bool{"lab": true, "LAB": true, "node17": true, "own": true, "other": false, "no": false, "bad": false} {
		if sshconfig.Named(got, name) != want {
			t.Errorf("Named(%q) = %v", name, !want)
		}
	}
}
