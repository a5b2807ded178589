package tasks

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/mailru/easyjson/jlexer"
)

// The functions in this file write and read the fields of a row's line in the state. They rely on the order of the
// fields, because reading a million lines with a general lexer takes twice as long.

// appendText appends a field of a JSON object, unless the text is empty. Key includes the punctuation.
func appendText(b []byte, key, text string) []byte {
	if text == "" {
		return b
	}
	b = append(append(b, key...), '"')
	for _, c := range []byte(strings.ToValidUTF8(text, "\uFFFD")) {
		switch {
		case c == '"', c == '\\':
			b = append(b, '\\', c)
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// appendInt is like [appendText] for a number, which is omitted if it is 0.
func appendInt(b []byte, key string, n int64) []byte {
	if n == 0 {
		return b
	}
	return strconv.AppendInt(append(b, key...), n, 10)
}

// appendSeconds is like [appendInt] for a time, which is rounded to microseconds.
func appendSeconds(b []byte, key string, seconds float64) []byte {
	micros := toMicros(seconds)
	if micros == 0 {
		return b
	}
	b = strconv.AppendInt(append(b, key...), micros/1e6, 10)
	point := len(b)
	b = strconv.AppendInt(b, 1e6+micros%1e6, 10) // the leading 1 keeps the zeros after the point
	b[point] = '.'
	return bytes.TrimSuffix(bytes.TrimRight(b, "0"), []byte("."))
}

// A fieldCutter removes fields from the start of a text. Its methods take a key with its punctuation, and return the
// zero value if another field comes next.
type fieldCutter struct {
	rest   string
	failed bool // a value was not in the form that this file writes
}

// text is the inverse of [appendText].
func (f *fieldCutter) text(key string) string {
	value, found := strings.CutPrefix(f.rest, key)
	if !found || !strings.HasPrefix(value, `"`) {
		return ""
	}

	text, rest, isClosed := strings.Cut(value[1:], `"`)
	if isClosed && !strings.Contains(text, `\`) {
		f.rest = rest
		return text
	}

	l := jlexer.Lexer{Data: []byte(value)}
	text = l.UnsafeString()
	f.failed = f.failed || !l.Ok()
	f.rest = value[min(l.GetPos(), len(value)):]
	return text
}

// number returns the text of a number.
func (f *fieldCutter) number(key string) string {
	value, found := strings.CutPrefix(f.rest, key)
	if !found {
		return "0"
	}
	end := 0
	for end < len(value) && value[end] != ',' && value[end] != '}' {
		end++
	}
	f.rest = value[end:]
	return value[:end]
}

// integer is the inverse of [appendInt].
func (f *fieldCutter) integer(key string) int64 {
	n, err := strconv.ParseInt(f.number(key), 10, 64)
	f.failed = f.failed || err != nil
	return n
}

// seconds is the inverse of [appendSeconds].
func (f *fieldCutter) seconds(key string) float64 {
	n, err := strconv.ParseFloat(f.number(key), 64)
	f.failed = f.failed || err != nil
	return n
}
