package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A site that cannot be reached keeps many things for one reason, which is told once.
func TestLeftText(t *testing.T) {
	l := record.Leftover{Site: "lab", Name: "dir /tmp/x", Reason: "site lab: connection refused"}
	if got, want := leftText(l, ""), "left at site lab: dir /tmp/x: connection refused"; got != want {
		t.Errorf("first: got %q, want %q", got, want)
	}
	if got, want := leftText(l, l.Reason), "left at site lab: dir /tmp/x, for the same reason"; got != want {
		t.Errorf("then: got %q, want %q", got, want)
	}
	l.Reason = ""
	if got, want := leftText(l, ""), "left at site lab: dir /tmp/x"; got != want {
		t.Errorf("without a reason: got %q, want %q", got, want)
	}
}
