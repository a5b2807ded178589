package format_test

import (
	"slices"
	"strings"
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
		8:  "first...\nhint: one hint\nhint: another hint",
		12: "first text\nhint: one hint\nhint: another hint",
		29: "first text\nhint: one hint\nhint: another hint\nsite a: second ...",
		30: failures.String(),
	} {
		if got := format.ShortenedFailures(failures, n).String(); got != want {
			t.Errorf("in %d bytes: got %q, want %q", n, got, want)
		}
	}
}

func TestHintsAreWholeOrOmitted(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	_, got := hint.Split(format.ShortenedWithHints(format.WithHints("text", []string{long, long + "y", "short"}), 200))
	if !slices.Equal(got, []string{long, "short"}) {
		t.Errorf("got the hints %.20q, want the first and the last", got)
	}
}
