package boot_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

func TestFailureRoundTrip(t *testing.T) {
	t.Parallel()
	for want, err := range map[wire.ReasonCode]error{
		wire.ReasonDenied:         &policy.Denial{Host: "node1", Message: "two\nlines"},
		wire.ReasonSetupFailed:    boot.SetupFailed("sites.toml:7", errors.New(strings.Repeat("\x01", 5000))),
		wire.ReasonMissingProgram: boot.MissingProgram("java", "openjdk/21"),
		wire.ReasonMissingGPU:     boot.MissingGPU("a100", []string{"v100", "t4"}),
		wire.ReasonNotAdmitted:    fmt.Errorf("wrapped: %w", boot.NotAdmitted(errors.New("\xff"))),
	} {
		var out strings.Builder
		out.WriteString("unfinished output of a setup line")
		boot.WriteFailure(&out, err)
		got, ok := boot.ParseFailure(out.String())
		if !ok || got.Code != want || got != wire.ReasonOf(err) {
			t.Errorf("ParseFailure(%q) = %v, %v; want %v", out.String(), got, ok, wire.ReasonOf(err))
		}
		if n := strings.Count(out.String(), "\n"); n != 1 {
			t.Errorf("%s: wrote %d lines, want 1", want, n)
		}
	}
}

func TestParseFailureRejects(t *testing.T) {
	t.Parallel()
	var plain strings.Builder
	boot.WriteFailure(&plain, errors.New("an error without a code"))
	for _, line := range []string{
		"",
		plain.String(),
		`{"code":"denied"}`,
		`{"zorilla-pilot":{}}`,
		`{"zorilla-pilot":{"code":"denied"`,
		`{"zorilla-pilot":{"code":"\u001b[2J"}}`,
		`{"zorilla-pilot":{"code":"denied","detail":"` + strings.Repeat("x", wire.MaxReason+1) + `"}}`,
	} {
		if r, ok := boot.ParseFailure(line); ok {
			t.Errorf("ParseFailure(%.80q) = %v, want no reason", line, r)
		}
	}
}
