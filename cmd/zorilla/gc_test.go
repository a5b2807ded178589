package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The leftovers of an unreachable site all have the same reason, which is printed only once.
func TestLeftoverText(t *testing.T) {
	l := record.Leftover{Site: "lab", Name: "dir /tmp/x", Reason: "connection refused"}
	golden.Check(t, "first", leftoverText(l, ""))
	golden.Check(t, "repeated", leftoverText(l, l.Reason))
	l.Reason = ""
	golden.Check(t, "no reason", leftoverText(l, ""))
}
