package format_test

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestLimits checks that every limit has a message and a hint, and compares them with a golden file.
func TestLimits(t *testing.T) {
	t.Parallel()
	var got string
	for limit := wire.Limit(1); limit <= wire.LastLimit; limit++ {
		text := format.Limit(wire.Peer{Role: wire.RoleHub, Name: "HOST"}, wire.LimitReached{Limit: limit, Max: 4096})
		if strings.HasSuffix(text, " ") {
			t.Errorf("limit %d has no message", limit)
		}
		got += text + "\n\n"
	}

	const goldenFile = "testdata/limits.txt"
	if golden.Rewrite() {
		if err := os.WriteFile(goldenFile, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", goldenFile, diff)
	}
}
