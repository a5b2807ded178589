package transport

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
)

// A client that fails with a different error each time is logged only a few times, and does not suppress
// other warnings.
func TestOnceLog(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	o := newOnceLog(slog.New(slog.NewTextHandler(&b, nil)))
	ours, theirs := net.Pipe()
	defer ours.Close()
	defer theirs.Close()
	for i := range 5000 {
		o.warn("first warning", ours, fmt.Errorf("name %d is wrong", i%100))
	}
	if n := strings.Count(b.String(), "level=WARN"); n == 0 || n > maxTexts {
		t.Errorf("logged %d times, want 1 to %d", n, maxTexts)
	}
	b.Reset()
	for range 3 {
		o.warn("second warning", ours, fmt.Errorf("bad record"))
	}
	if n := strings.Count(b.String(), "level=WARN"); n != 1 {
		t.Errorf("a different warning was logged %d times, want once", n)
	}
}
