package control

import (
	"bufio"
	"bytes"
	"io"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/control/controltest"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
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

func FuzzOutputIsExact(f *testing.F) {
	for _, s := range []string{"plain\n", controltest.Awkward, `,"base64":"AAAA"`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		appendEvent := func(e record.Event) ([]byte, error) { return record.AppendEvent(nil, e) }
		for _, encode := range []func(record.Event) ([]byte, error){record.EncodeEvent, appendEvent} {
			line, err := encode(record.Event{Data: record.OutputWritten{Attempt: 2, Stream: record.Stdout, Data: data}})
			if err != nil {
				t.Fatal(err)
			}
			e, err := record.DecodeEvent(line)
			got, _ := e.Data.(record.OutputWritten)
			if err != nil || !bytes.Equal(got.Data, data) || got.Attempt != 2 {
				t.Errorf("DecodeEvent(%q) = %+v, %v", line, e, err)
			}
		}
	})
}

type discardCloser struct{ io.Writer }

func (discardCloser) Close() error { return nil }

// Neither end of a stream panics or hangs, whatever the other end sends.
func FuzzStreamLines(f *testing.F) {
	f.Add(`{"type":"stop"}` + "\n" + `{"type":"stop"}` + "\n" + `{"type":"stop","now":true}`)
	f.Add(`{"type":"answer","id":1}` + "\n" + `{"type":"answer","id":1}` + "\n" + `{"type":"answer","id":7}`)
	f.Add(`{"type":"question"}` + "\n" + `{"type":"question","prompt":{}}` + "\n" + `{"type":"withdrawn","id":3}`)
	f.Add(`{"type":"error"}` + "\n" + `null` + "\n" + `{"type":"result"}`)
	f.Add(`{"v":1,"type":"output","base64":"A`)
	f.Fuzz(func(t *testing.T, lines string) {
		s := newStream(io.Discard, nil)
		s.questions[1] = make(chan message, 1)
		if s.receive(bufio.NewReader(bytes.NewBufferString(lines)), 100) == nil {
			t.Error("receive returned no error at the end of its input")
		}
		_, _ = FollowPipe[None](bytes.NewBufferString(lines), discardCloser{io.Discard}, Follower{})
	})
}
