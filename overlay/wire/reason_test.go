package wire_test

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestText(t *testing.T) {
	t.Parallel()
	for _, letter := range []string{"x", "ü", "世", "🦨"} {
		for lead := range 8 { // moves the cut to every byte of a character
			s := strings.Repeat("a", lead) + strings.Repeat(letter, wire.MaxReason+1)
			got := wire.Text(s)
			kept, ok := strings.CutSuffix(got, "...")
			if !ok || !utf8.ValidString(got) || len(got) > wire.MaxReason || len(got) < wire.MaxReason-3 || !strings.HasPrefix(s, kept) {
				t.Errorf("%d bytes of %q were cut to %d, valid %v, ending in %q", len(s), letter, len(got), utf8.ValidString(got), got[len(got)-8:])
			}
		}
	}
	for in, want := range map[string]string{
		"":                                  "",
		"short":                             "short",
		"file \xff\xfe gone":                "file ? gone",
		strings.Repeat("x", wire.MaxReason): strings.Repeat("x", wire.MaxReason),
	} {
		if got := wire.Text(in); got != want {
			t.Errorf("Text(%q) = %q, want %q", in, got, want)
		}
	}
	if got := wire.Text(strings.Repeat("\xff", 3*wire.MaxReason)); got != "?" {
		t.Errorf("Text of only invalid bytes = %q, want one question mark", got)
	}
}

// largestReason returns the longest Reason that has the given number of bytes of text.
func largestReason(text int) wire.Reason {
	return wire.Reason{
		Code:   wire.ReasonCode(strings.Repeat("c", 24)),
		Name:   strings.Repeat("n", text/2),
		Detail: strings.Repeat("d", text-text/2),
		Number: 1 << 62,
		Total:  1 << 62,
		Time:   1 << 62,
	}
}

func TestReasonLimits(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]wire.Reason{
		"no code":                {Detail: "x"},
		"long code":              {Code: wire.ReasonCode(strings.Repeat("c", 25))},
		"escape in the code":     {Code: "a\x1bb"},
		"name that is not UTF-8": {Code: wire.ReasonSignal, Name: "\xff"},
		"long name":              {Code: wire.ReasonSignal, Name: strings.Repeat("n", wire.MaxReason+1)},
		"long name and detail":   largestReason(wire.MaxReason + 1),
	} {
		if err := r.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: Validate returned %v, want ErrInvalid", name, err)
		}
	}
	huge := wire.Reason{Code: wire.ReasonDenied, Name: strings.Repeat("n\xff", 2000), Detail: strings.Repeat("d\xff", 2000)}
	if err := huge.Clip(wire.MaxReason).Validate(); err != nil {
		t.Errorf("clipped reason: %v", err)
	}
}

func TestCauseIsNotSent(t *testing.T) {
	t.Parallel()
	want := wire.Reason{Code: wire.ReasonSaveLost}
	sent := &wire.Leave{Reason: want.Because(wire.Reason{Code: wire.ReasonWalltime})}
	m, err := wire.Decode(wire.Encode(sent))
	if err != nil {
		t.Fatal(err)
	}
	if got := m.(*wire.Leave).Reason; got != want {
		t.Errorf("received %v, want %v", got, want)
	}
}
