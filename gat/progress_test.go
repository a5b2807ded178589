package gat_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
)

func TestNestedProgress(t *testing.T) {
	var outer, inner int
	ctx := gat.WithProgress(t.Context(), func() { outer++ })
	gat.NoteProgress(gat.WithProgress(ctx, func() { inner++ }))
	if outer != 1 || inner != 1 {
		t.Errorf("outer context notified %d times, inner one %d times; want once each", outer, inner)
	}
}
