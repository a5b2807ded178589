package terminal

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
)

func TestTable(t *testing.T) {
	draw := func(width int) string {
		var b strings.Builder
		x := NewTable(&b, "RUN", "STATE", "COMMAND")
		x.width = width
		x.Row("abcd2345", "running", "zorilla run -n 40 model.jar data")
		x.Row("x", "-", "zorilla run é")
		if err := x.Flush(); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	for _, test := range []struct {
		width int
		want  string
	}{
		{0, `RUN       STATE    COMMAND
abcd2345  running  zorilla run -n 40 model.jar data
x         -        zorilla run é
`},
		{40, `RUN       STATE    COMMAND
abcd2345  running  zorilla run -n 40 ...
x         -        zorilla run é
`},
		{24, `abcd2345
  state    running
  command  zorilla ru...
x
  command  zorilla run é
`},
	} {
		got := draw(test.width)
		if diff := cmp.Diff(test.want, got); diff != "" {
			t.Errorf("%d columns: %s", test.width, diff)
		}
		for line := range strings.Lines(got) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); test.width > 0 && n > test.width {
				t.Errorf("%d columns: the line %q has %d", test.width, line, n)
			}
		}
	}
}

// A table without rows prints its headings.
func TestTableEmpty(t *testing.T) {
	var b strings.Builder
	if err := NewTable(&b, "RUN", "STATE").Flush(); err != nil || b.String() != "RUN  STATE\n" {
		t.Errorf("got %q, %v; want the headings", b.String(), err)
	}
}

func TestDropToFit(t *testing.T) {
	for width, want := range map[int]string{0: "A B C D", 80: "A B C D", 56: "A C D", 40: "A D"} {
		x := NewTable(nil, "A", "B", "C", "D")
		x.width = width
		x.Row("a", "b", strings.Repeat("c", 30), strings.Repeat("d", 60))
		x.DropToFit("B", "C")
		if got := strings.Join(x.headings, " "); got != want {
			t.Errorf("width %d: got the columns %s, want %s", width, got, want)
		}
	}
}

func TestWrapped(t *testing.T) {
	const want = "one two\n  three\n  a long command"
	if got := Wrapped("one two three\na long command", 10); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
