// Package textfile turns the bytes of a user's file into text.
//
// Editors on Windows start a file with a byte order mark, and PowerShell writes UTF-16 with one. The mark is the only
// evidence of an encoding that counts. Without it, the bytes are passed on unchanged, even if they are not valid UTF-8.
package textfile

import (
	"bytes"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// A SizeError reports a file that exceeds its limit.
type SizeError struct {
	Limit int64 // bytes; a multiple of 1024
}

func (e *SizeError) Error() string {
	if e.Limit%(1<<20) == 0 {
		return fmt.Sprintf("the file is larger than %d MiB", e.Limit>>20)
	}
	return fmt.Sprintf("the file is larger than %d KiB", e.Limit>>10)
}

// Read returns the text of a file as UTF-8, without a byte order mark. If the file has more than limit bytes, Read stops
// there and returns a [*SizeError].
func Read(file io.Reader, limit int64) ([]byte, error) {
	limited := &io.LimitedReader{R: file, N: limit + 1}
	var text bytes.Buffer
	if inMemory, ok := file.(*bytes.Reader); ok {
		text.Grow(inMemory.Len() + bytes.MinRead)
	}

	if _, err := text.ReadFrom(transform.NewReader(limited, unicode.BOMOverride(transform.Nop))); err != nil {
		return nil, err
	}
	if limited.N == 0 {
		return nil, &SizeError{Limit: limit}
	}
	return text.Bytes(), nil
}

// Decode is like [Read], for a file that is already in memory.
func Decode(data []byte) []byte {
	text, _ := Read(bytes.NewReader(data), int64(len(data))) // neither reading nor decoding can fail
	return text
}

// UnixLines returns text with Unix line endings. A carriage return inside a line stays, unless the first line ends with
// one, as on old Macs.
func UnixLines(text []byte) []byte {
	if !bytes.Contains(text, []byte("\r")) {
		return text
	}

	fixed := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		if content, ok := bytes.CutSuffix(line, []byte("\n")); ok {
			fixed = append(fixed, bytes.TrimRight(content, "\r")...)
			line = []byte("\n")
		}
		fixed = append(fixed, line...)
	}
	if fixed[bytes.IndexAny(fixed, "\r\n")] == '\r' {
		return bytes.ReplaceAll(fixed, []byte("\r"), []byte("\n"))
	}
	return fixed
}
