package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The events of logs --json contain exactly the output, and text never turns into base64.
func TestOutputEvents(t *testing.T) {
	for name, output := range map[string]string{
		"empty":         "",
		"text":          strings.Repeat("aü€😀\n", maxOutputEvent/4),
		"binary":        strings.Repeat("\x80", maxOutputEvent+9) + "\x00\xff",
		"cut character": "a\xe2\x82",
	} {
		for _, size := range []int{1, 4099, 1 << 20} {
			var lines bytes.Buffer
			w := &outputEvents{out: &lines, run: "r", head: record.OutputWritten{Rank: 7, Stream: record.Stderr, Task: true}}
			for piece := range slices.Chunk([]byte(output), size) {
				if _, err := w.Write(piece); err != nil {
					t.Fatal(err)
				}
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			var got []byte
			for line := range bytes.Lines(lines.Bytes()) {
				e, err := record.DecodeEvent(line)
				o, _ := e.Data.(record.OutputWritten)
				if err != nil || o.Rank != 7 || !o.Task || o.Stream != record.Stderr || len(o.Data) == 0 || len(o.Data) > maxOutputEvent {
					t.Fatalf("%s in writes of %d: event with %d bytes, error %v: %.200s", name, size, len(o.Data), err, line)
				}
				if utf8.ValidString(output) && !utf8.Valid(o.Data) {
					t.Errorf("%s in writes of %d: an event ends within a character", name, size)
				}
				got = append(got, o.Data...)
			}
			if string(got) != output {
				t.Errorf("%s in writes of %d: the events have %d bytes that differ from the %d written", name, size, len(got), len(output))
			}
		}
	}
}
