package project

import (
	"strings"
	"testing"
)

func emptySelection(loc *Location) *Selection {
	return newSelection(loc, newInspector(loc, Options{}), false)
}

func TestSelectionRequiresParents(t *testing.T) {
	loc := newTree(t, "a/b/c", "a/d")
	files := emptySelection(loc)
	if files.sendsRoot() {
		t.Error("Root is sent before any file is named")
	}

	files.sendTyped(loc.localPath("a/b/c"))
	if !files.sendsRoot() {
		t.Error("Root is not sent with a named file")
	}
	for at, want := range map[string]bool{"a": true, "a/b": true, "a/b/c": true, "a/d": false} {
		if got := files.requires(at); got != want {
			t.Errorf("requires(%s) = %v, want %v", at, got, want)
		}
	}
}

// A file from outside Root is sent once, to a directory whose name the project does not use.
func TestSelectionPlacesOutsideFiles(t *testing.T) {
	loc := newTree(t, "outside", "../far/x")
	files := emptySelection(loc)
	files.sendTyped(loc.localPath("../far/x"))
	at := files.sendTyped(loc.localPath("../far"))

	if !strings.HasPrefix(at, "outside-2/") {
		t.Errorf("the directory is sent to %s, want a path in outside-2", at)
	}
	if got := files.placeInputs(nil); len(got) != 1 || got[0].Dst != at {
		t.Errorf("got the inputs %+v, want only %s", got, at)
	}
}
