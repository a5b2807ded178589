package textfile_test

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

func TestRead(t *testing.T) {
	for data, want := range map[string]string{
		"":                       "",
		"a":                      "a",
		"\uFEFF":                 "",
		"\uFEFFé\r\n":            "é\r\n",
		"\xff\xfe\xe9\x00\n\x00": "é\n",
		"\xfe\xff\x00\xe9\x00\n": "é\n",
		"M\xfcller":              "M\xfcller",
		"\uFEFFM\xfcller":        "M\xfcller",
		"a\x00b\x00":             "a\x00b\x00",
	} {
		got, err := textfile.Read(iotest.OneByteReader(strings.NewReader(data)), int64(len(data)))
		if string(got) != want || err != nil {
			t.Errorf("Read(%q) = %q, %v; want %q", data, got, err, want)
		}
		if got := textfile.Decode([]byte(data)); string(got) != want {
			t.Errorf("Decode(%q) = %q, want %q", data, got, want)
		}
	}
}

func TestReadStopsAtLimit(t *testing.T) {
	const size, limit = 1 << 20, 1 << 10
	file := strings.NewReader(strings.Repeat("x", size))
	_, err := textfile.Read(file, limit)
	if _, ok := errors.AsType[*textfile.SizeError](err); !ok || file.Len() != size-limit-1 {
		t.Errorf("got %v after %d bytes, want a SizeError after %d", err, size-file.Len(), limit+1)
	}
}

func TestUnixLines(t *testing.T) {
	for text, want := range map[string]string{
		"":               "",
		"a\nb":           "a\nb",
		"a\r\n\r\nb\r\n": "a\n\nb\n",
		"a\r\r\nb\n":     "a\nb\n",
		"a\r\rb\r":       "a\n\nb\n",
		"a\rb\r\nc\n":    "a\nb\nc\n",
		"a\r\nb\rc\n":    "a\nb\rc\n",
	} {
		if got := textfile.UnixLines([]byte(text)); string(got) != want {
			t.Errorf("UnixLines(%q) = %q, want %q", text, got, want)
		}
	}
}
