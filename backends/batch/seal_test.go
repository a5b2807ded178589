package batch

import (
	"fmt"
	"strings"
	"testing"
)

// Truncated output is rejected, and another end marker inside the output does not end it.
func TestUnseal(t *testing.T) {
	t.Parallel()
	seal := newSeal()
	body := "a\n" + newSeal() + "0\nb\n"
	whole := body + "\n" + seal + "3\n"
	if got, status, ok := unseal(whole, seal); got != body || status != 3 || !ok {
		t.Errorf("unseal of complete output = %q, %d, %v", got, status, ok)
	}
	for n := range len(whole) {
		if got, _, ok := unseal(whole[:n], seal); ok {
			t.Errorf("output truncated to %d bytes was accepted as %q", n, got)
		}
	}
}

func FuzzUnseal(f *testing.F) {
	f.Add("a\n", 0)
	seal := newSeal()
	f.Add("\n"+newSeal()+"0\n", 255)
	f.Fuzz(func(t *testing.T, body string, status int) {
		unseal(body, seal)
		if status < 0 || status > 255 {
			return
		}
		got, code, ok := unseal(body+"\n"+seal+fmt.Sprint(status)+"\n", seal)
		if !ok || got != body || code != status {
			t.Errorf("output %q with status %d was read back as %q, %d, %v", body, status, got, code, ok)
		}
		if _, _, ok := unseal(strings.TrimSuffix(body, "\n")+"\n"+seal, seal); ok {
			t.Errorf("output %q was accepted without an exit status", body)
		}
	})
}
