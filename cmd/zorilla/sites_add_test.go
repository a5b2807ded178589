package main

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A cluster's home directory is offered for results, if it is on a network file system.
func TestSitesAddOffersSharedDirectory(t *testing.T) {
	const noTerminal = "no terminal"
	for _, tt := range []struct{ home, answer, want string }{
		{"/home/me", "y", "shared=/home/me"},
		{"/home/me", "/project", "shared=/project"},
		{"/home/me", "", ""},
		{"/home/me", noTerminal, ""},
		{"", "y", ""},
	} {
		entry, err := sites.NewEntry(filepath.Join(t.TempDir(), "sites.toml"), "das", "slurm+ssh://head")
		if err != nil {
			t.Fatal(err)
		}
		v := &interview{entry: entry, out: io.Discard, networkHome: tt.home}
		if tt.answer != noTerminal {
			v.ask = func(context.Context, string, string, bool) (string, error) { return tt.answer, nil }
		}

		advice, err := v.offerShared(t.Context())
		if err != nil || !slices.Equal(entry.Settings, strings.Fields(tt.want)) {
			t.Errorf("%+v: got the settings %q and the error %v", tt, entry.Settings, err)
		}
		if strings.Contains(advice, "/home/me") != (tt.answer == noTerminal) {
			t.Errorf("%+v: got the hint %q", tt, advice)
		}
	}
}
