package slurm

import "testing"

func TestWithoutLines(t *testing.T) {
	got := withoutLines("summary\na\nab\nc\nd", []string{"summary", "a", "c\nd"})
	if want := "summary\nab"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
