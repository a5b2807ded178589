package tasks

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Limits on the JSON objects that tasks print.
const (
	// MaxObject is the maximum length in bytes of an object that is stored completely.
	MaxObject = 8000
	// MaxKeys is the maximum number of keys that get a column in tasks.csv.
	MaxKeys = 200
	// MaxKeyLength is the maximum length in bytes of a key that gets a column in tasks.csv.
	MaxKeyLength = 200

	maxDepth = 64 // levels of nested objects and arrays
)

// A Field is a key of the JSON object that a task printed as its last line.
type Field struct {
	Key   string
	Value string // a string without its quotes, or the JSON text of any other value
}

// Fields returns the keys and values of a task's last line, in their order, or nil if the line is not a
// JSON object. It also accepts NaN, Infinity and -Infinity, which Python prints.
//
// A nested object is replaced by its own fields, so {"test": {"loss": 1}} has the key "test.loss". If a key
// is repeated, its last value counts. A string that encodes control characters keeps its escape sequences.
func Fields(result string) []Field {
	// Package encoding/json is too slow for a million results, and it rejects NaN.
	p := parser{text: result}
	if p.peek() != '{' {
		return nil
	}

	p.fields = make([]Field, 0, min(strings.Count(result, ":"), MaxKeys))
	if !p.object("", true, 0) {
		return nil
	}

	p.peek()
	if p.at < len(p.text) {
		return nil
	}
	return p.fields
}

// IsCutObject reports whether a result of [LastLine] looks like the start of a JSON object that was longer
// than [MaxObject].
func IsCutObject(result string) bool {
	const lastRune = 3 // bytes of an incomplete character that LastLine may have removed
	return len(result) >= maxResult-lastRune && strings.HasPrefix(result, `{"`) && Fields(result) == nil
}

// NearObjectWarning returns a warning if a result of [LastLine] was probably meant to give columns, but is the end of
// indented JSON or a dictionary of Python. Otherwise it returns "".
func NearObjectWarning(result string) string {
	const consequence = ", so its keys are not in " + TableName
	switch {
	case result == "}":
		return hint.Add("the output ends with an object of several lines"+consequence, "print it as JSON on one line, for example with json.dumps without indent, or jq -c")
	case strings.HasPrefix(result, "{'") && strings.HasSuffix(result, "}") && strings.Contains(result, "': "):
		return hint.Add("the last line is a Python dictionary, not JSON"+consequence, "use print(json.dumps(values))")
	}
	return ""
}

// A parser reads one JSON object. Its methods report whether the text is valid.
type parser struct {
	text   string
	at     int // offset of the next byte
	fields []Field
}

// peek skips white space and returns the next byte, or 0 at the end of the text.
func (p *parser) peek() byte {
	for ; p.at < len(p.text); p.at++ {
		if c := p.text[p.at]; !isSpace(c) {
			return c
		}
	}
	return 0
}

// isSpace reports whether c is white space in JSON.
func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }

// accept skips white space, and then c if that is the next byte.
func (p *parser) accept(c byte) bool {
	if p.peek() != c {
		return false
	}
	p.at++
	return true
}

// object reads an object. If keep is set, it adds the object's fields, with prefix before each key.
func (p *parser) object(prefix string, keep bool, depth int) bool {
	p.at++
	if p.accept('}') {
		return true
	}

	for {
		key, ok := p.string()
		if !ok || !p.accept(':') || !p.value(prefix+key, keep, depth+1) {
			return false
		}
		if !p.accept(',') {
			return p.accept('}')
		}
	}
}

func (p *parser) array(depth int) bool {
	p.at++
	if p.accept(']') {
		return true
	}
	for p.value("", false, depth+1) {
		if !p.accept(',') {
			return p.accept(']')
		}
	}
	return false
}

// value reads any value. If keep is set, it adds the value as a field with the given key.
func (p *parser) value(key string, keep bool, depth int) bool {
	first := p.peek()
	start := p.at
	var text string
	var ok bool

	switch {
	case depth > maxDepth:
		return false
	case first == '{' && keep && len(key) < MaxKeyLength:
		return p.object(key+".", true, depth)
	case first == '{':
		ok = p.object("", false, depth)
	case first == '[':
		ok = p.array(depth)
	case first == '"':
		text, ok = p.string()
	default:
		ok = p.literal()
	}

	if !ok || !keep {
		return ok
	}
	if first != '"' {
		text = p.text[start:p.at]
	}
	if i := slices.IndexFunc(p.fields, func(f Field) bool { return f.Key == key }); i >= 0 {
		p.fields[i].Value = text
	} else {
		p.fields = append(p.fields, Field{key, text})
	}
	return true
}

// string reads a string and returns its contents.
func (p *parser) string() (string, bool) {
	if !p.accept('"') {
		return "", false
	}

	start := p.at
	escaped := false
	for ; p.at < len(p.text) && p.text[p.at] >= ' '; p.at++ {
		switch p.text[p.at] {
		case '\\':
			escaped = true
			p.at++
		case '"':
			p.at++
			if escaped {
				return unquote(p.text[start-1 : p.at])
			}
			return p.text[start : p.at-1], true
		}
	}
	return "", false
}

// unquote decodes a string with escape sequences. It leaves them in place if the result would contain control
// characters, which could split a line of the table or control a terminal.
func unquote(quoted string) (string, bool) {
	var text string
	if err := json.Unmarshal([]byte(quoted), &text); err != nil {
		return "", false
	}
	if strings.ContainsFunc(text, unicode.IsControl) {
		return quoted[1 : len(quoted)-1], true
	}
	return text, true
}

// literal reads a number or a named constant.
func (p *parser) literal() bool {
	start := p.at
	p.skip('-')
	if p.skip('0') || p.digits() {
		if p.skip('.') && !p.digits() {
			return false
		}
		if !p.skip('e') && !p.skip('E') {
			return true
		}
		if !p.skip('-') {
			p.skip('+')
		}
		return p.digits()
	}

	for _, name := range []string{"true", "false", "null", "NaN", "Infinity", "-Infinity"} {
		if strings.HasPrefix(p.text[start:], name) {
			p.at = start + len(name)
			return true
		}
	}
	return false
}

// skip skips c if that is the next byte.
func (p *parser) skip(c byte) bool {
	if p.at == len(p.text) || p.text[p.at] != c {
		return false
	}
	p.at++
	return true
}

// digits skips one or more digits.
func (p *parser) digits() bool {
	start := p.at
	for p.at < len(p.text) && p.text[p.at] >= '0' && p.text[p.at] <= '9' {
		p.at++
	}
	return p.at > start
}
