package format_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

func TestNearest(t *testing.T) {
	t.Parallel()
	known := []string{"array", "cores", "memory", "queue", "site", "slots"}
	for typed, want := range map[string]string{
		"slts":   "slots",
		"mmeory": "memory",
		"mem":    "memory",
		"sites":  "site",
		"host":   "",
		"x":      "",
		"":       "",
	} {
		if got := format.Nearest(typed, known); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", typed, got, want)
		}
	}
}
