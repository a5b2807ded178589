package project

import (
	"slices"
	"testing"
)

func TestSourcesPutTheProgramFirst(t *testing.T) {
	loc := newTree(t, "lib.py=alpha", "notes.txt=beta", "sim=gamma")
	loc.App = "sim"
	sources := Sources{loc: loc, files: emptySelection(loc), command: []string{"delta"}}
	for _, at := range []string{"lib.py", "notes.txt", "sim"} {
		sources.add(loc.localPath(at), at)
	}

	if want := []string{loc.localPath("sim"), loc.localPath("lib.py")}; !slices.Equal(sources.paths, want) {
		t.Errorf("got %q, want %q", sources.paths, want)
	}
	for text, want := range map[string]bool{"alpha": true, "beta": false, "gamma": true, "delta": true} {
		if got := sources.Mentions(text); got != want {
			t.Errorf("Mentions(%q) = %v, want %v", text, got, want)
		}
	}
}
