package workload

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func TestStdinLimit(t *testing.T) {
	const limit = 100
	read := func(input string) (*Job, error) {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		defer w.Close()
		if _, err := w.WriteString(input); err != nil {
			t.Fatal(err)
		}
		if len(input) <= limit { // larger input must be rejected without waiting for its end
			w.Close()
		}
		j := &Job{StdinFrom: r}
		return j, j.readStdin(t.Context(), filepath.Join(t.TempDir(), "stdin"), limit)
	}

	input := strings.Repeat("x", limit)
	j, err := read(input)
	if err != nil {
		t.Fatal(err)
	}
	copied, err := os.ReadFile(j.Stdin)
	if err != nil || string(copied) != input {
		t.Errorf("the copy has %q, %v; want the input", copied, err)
	}

	j, err = read(input + "x")
	golden.Check(t, "one byte too many", err)
	if j.Stdin != "" {
		t.Errorf("the job reads the incomplete copy %s", j.Stdin)
	}
}
