package format_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestReasons checks that every reason code of package wire is valid and has a message. It compares the
// messages with a golden file.
func TestReasons(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("../../overlay/wire/reason.go")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, match := range regexp.MustCompile(`ReasonCode = "(.*?)"`).FindAllStringSubmatch(string(source), -1) {
		r := wire.Reason{
			Code:   wire.ReasonCode(match[1]),
			Name:   "NAME",
			Detail: "DETAIL",
			Number: 2,
			Total:  3,
			Time:   time.Minute,
			Cause:  &wire.Reason{Code: wire.ReasonError, Detail: "CAUSE"},
		}
		if err := r.Validate(); err != nil {
			t.Errorf("%s: %v", r.Code, err)
		}
		if format.Reason(r) == r.String() {
			t.Errorf("reason %s has no message", r.Code)
		}
		fmt.Fprintf(&got, "%-20s%s\n", r.Code, format.Reason(r))
	}
	const goldenFile = "testdata/reasons.txt"
	if golden.Rewrite() {
		if err := os.WriteFile(goldenFile, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got.String()); diff != "" {
		t.Errorf("the messages differ from %s (-want +got); ZORILLA_REWRITE=1 updates it:\n%s", goldenFile, diff)
	}
	if text := format.Reason(wire.Reason{}); text != "" {
		t.Errorf("the zero Reason has the message %q, want none", text)
	}
}
