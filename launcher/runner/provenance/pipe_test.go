package provenance

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
)

func TestPipeDigest(t *testing.T) {
	// Each input begins just before the limit.
	digestOf := func(writes ...string) string {
		d := NewPipeDigest()
		d.size = maxRead - 2
		for _, text := range writes {
			d.Write([]byte(text))
		}
		return d.String()
	}

	if got, want := digestOf("a", "b"), fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("ab"))); got != want {
		t.Errorf("at the limit: got %s, want %s", got, want)
	}

	large := digestOf("abcd")
	if !strings.HasPrefix(large, "zorilla:") {
		t.Errorf("beyond the limit: got %s", large)
	}
	if got := digestOf("a", "bc", "d"); got != large {
		t.Errorf("the digest depends on the sizes of the writes: %s and %s", got, large)
	}
	for _, other := range []string{"Xbcd", "abcX", "abc"} {
		if digestOf(other) == large {
			t.Errorf("%q has the digest of abcd", other)
		}
	}
}
