package format_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

func TestShortenedFailures(t *testing.T) {
	failures := hint.Failures{
		{Text: "first text", Hints: []string{"one hint", "another hint"}},
		{Site: "a", Text: "second text"},
	}
	for n, want := range map[int]string{
		8:  "first...",
		12: "first text",
		23: "first text\nhint: one...",
		63: "first text\nhint: one hint\nhint: another hint\nsite a: second ...",
		64: failures.String(),
	} {
		if got := format.ShortenedFailures(failures, n).String(); got != want {
			t.Errorf("in %d bytes: got %q, want %q", n, got, want)
		}
	}
}
