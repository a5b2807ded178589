package tool

import (
	"os/exec"
	"testing"
)

func TestErrorText(t *testing.T) {
	for stderr, want := range map[string]string{
		"warning: old\nerror: cannot\n  resolve.":                                              "t: cannot resolve",
		"  Activating\nERROR: cannot clone\n https://me:secret@example.org/a\nStacktrace:\n f": "t: cannot clone https://example.org/a",
		"Error: × no https://example.org/t/\n   secret/lab":                                    "t: no https://example.org/lab",
	} {
		if got := (&Error{Name: "t", Output: Output{Stderr: []byte(stderr)}, Exit: new(exec.ExitError)}).Error(); got != want {
			t.Errorf("for %q got %q, want %q", stderr, got, want)
		}
	}
}
