package batch

import (
	"fmt"
	"strings"
	"testing"
)

// Truncated output is rejected, and another end marker inside the output does not end it.
func TestCutEndMarker(t *testing.T) {
	t.Parallel()
	marker := newEndMarker()
	body := "a\n" + newEndMarker() + "0\nb\n"
	complete := body + "\n" + marker + "3\n"
	if got, status, ok := cutEndMarker(complete, marker); got != body || status != 3 || !ok {
		t.Errorf("unseal of complete output = %q, %d, %v", got, status, ok)
	}
	for n := range len(complete) {
		if got, _, ok := cutEndMarker(complete[:n], marker); ok {
			t.Errorf("output truncated to %d bytes was accepted as %q", n, got)
		}
	}
}

func FuzzCutEndMarker(f *testing.F) {
	f.Add("a\n", 0)
	marker := newEndMarker()
	f.Add("\n"+newEndMarker()+"0\n", 255)
	f.Fuzz(func(t *testing.T, body string, status int) {
		cutEndMarker(body, marker)
		if status < 0 || status > 255 {
			return
		}
		got, code, ok := cutEndMarker(body+"\n"+marker+fmt.Sprint(status)+"\n", marker)
		if !ok || got != body || code != status {
			t.Errorf("output %q with status %d was read back as %q, %d, %v", body, status, got, code, ok)
		}
		if _, _, ok := cutEndMarker(strings.TrimSuffix(body, "\n")+"\n"+marker, marker); ok {
			t.Errorf("output %q was accepted without an exit status", body)
		}
	})
}
