package format_test

import (
	"bytes"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
)

type embedded struct{ Promoted string }

// everyKind has a string in every place where JSON can have one.
type everyKind struct {
	embedded
	String  string
	Pointer *string
	Slice   []string
	Array   [1]string
	Map     map[string][]string
	Any     any
	Bytes   []byte
	Time    time.Time
}

func FuzzStringsAreExact(f *testing.F) {
	for _, s := range []string{"", "plain", controltest.Awkward, "\uFFFD", "\uFFFD41", "\xff\xfe", `\ufffd`, "\xed\xa0\x80"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		build := func() everyKind {
			v := controltest.Filled[everyKind](s)
			v.Promoted = s
			v.Any = s
			return v
		}
		sent := build()
		line, err := format.MarshalJSON(sent)
		if err != nil || !utf8.Valid(line) || bytes.Count(line, []byte("\n")) != 1 {
			t.Fatalf("marshal = %q, %v; want one line of UTF-8", line, err)
		}
		got, err := format.UnmarshalJSON[everyKind](line, true)
		if d := cmp.Diff(build(), got, cmp.AllowUnexported(got)); err != nil || d != "" {
			t.Errorf("round trip of %q: %v (-want +got):\n%s", s, err, d)
		}
		if d := cmp.Diff(build(), sent, cmp.AllowUnexported(sent)); d != "" {
			t.Errorf("marshal changed its argument (-want +got):\n%s", d)
		}
	})
}

// A client in another language may send U+FFFD without knowing about the escapes.
func TestLoneEscapeMark(t *testing.T) {
	for _, s := range []string{"\uFFFD", "\uFFFDa", "a\uFFFDxyz\uFFFD"} {
		if got, err := format.UnmarshalJSON[string]([]byte(`"`+s+`"`), true); err != nil || got != s {
			t.Errorf("UnmarshalJSON(%q) = %q, %v", s, got, err)
		}
	}
}
