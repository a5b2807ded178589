package control

import (
	"bufio"
	"bytes"
	"io"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/controltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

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
