package plugin

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

// Any output of a plugin is either rejected with a short error or yields valid job IDs.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{
		`{"version": 1, "can": ["run", "files"]}`,
		`{"id": 7, "ids": ["a", "b"], "data": "aGVsbG8=", "exit": 3}`,
		`{"id": 7, "jobs": [{"state": "running", "start": 1}, {"state": "failed", "exit": -1, "reason": "x"}]}`,
		`{"id": 1, "error": {"class": "denied", "text": "no", "hint": "ask"}}` + "\n" + `{"id": 2, "ask": "code", "secret": true}`,
		`{"id": 7, "ids": ["a b"]}`, `{"id": 1e99}`, `null`, `[]`, "\x00", `"`, strings.Repeat("[", 20000),
	} {
		f.Add([]byte(seed + "\n"))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		in := bufio.NewReaderSize(bytes.NewReader(b), 16)
		for {
			line, err := readLine(in)
			if err != nil {
				return
			}
			readGreeting(line)
			a, err := readAnswer(line)
			if err != nil {
				if len(err.Error()) > 1<<10 {
					t.Errorf("the error is %d bytes long, want at most 1 KiB", len(err.Error()))
				}
				continue
			}
			for _, id := range a.IDs {
				if err := id.Validate(); err != nil {
					t.Error(err)
				}
			}
			if a.Error != nil {
				parseClass(a.Error.Class)
			}
		}
	})
}

// Arguments with arbitrary bytes survive encoding and decoding.
func FuzzText(f *testing.F) {
	for _, seed := range []string{"", "a", "\xff\xfe", `\udcff`, "\\\xff\"", "é\xc3", "\x00\n\u2028", "\xed\xb3\xbf"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b, err := json.Marshal(text(s))
		if err != nil {
			t.Fatalf("%q: %v", s, err)
		}
		var got text
		if err := json.Unmarshal(b, &got); err != nil || string(got) != s {
			t.Errorf("%q was encoded as %s and decoded as %q (%v)", s, b, got, err)
		}
	})
}
