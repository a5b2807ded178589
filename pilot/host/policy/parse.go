package policy

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// keys lists the valid keys, for error messages.
const keys = "deny, message, sandbox, max_cpu, max_bandwidth, max_pilots, max_lifetime"

// Parse parses a policy, which consists of KEY = VALUE lines and comments. An error is a single line with
// the line number and the problem.
func Parse(data []byte) (Policy, error) {
	var p Policy
	switch {
	case len(data) > maxSize:
		return p, fmt.Errorf("the file is larger than %d KiB", maxSize>>10)
	case !utf8.Valid(data):
		return p, fmt.Errorf("the file is not UTF-8 text")
	}
	seen := make(map[string]bool)
	number := 0
	for line := range strings.Lines(strings.TrimPrefix(string(data), "\uFEFF")) {
		number++
		line = strings.TrimSuffix(strings.TrimSuffix(line, "\r\n"), "\n")
		key, value, ok, err := split(line)
		switch {
		case err != nil:
		case !ok:
			continue
		case seen[key]:
			err = fmt.Errorf("duplicate key %s", key)
		default:
			seen[key] = true
			err = p.set(key, value)
		}
		if err != nil {
			return Policy{}, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return p, nil
}

// set parses the value of one key and stores it in p.
func (p *Policy) set(key, value string) (err error) {
	switch key {
	case "deny":
		p.Deny, err = parseBool(key, value)
		return err
	case "sandbox":
		p.Sandbox, err = parseBool(key, value)
		return err
	case "max_pilots":
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil || n > maxPilots || len(value) > 1 && value[0] == '0' {
			return fmt.Errorf("max_pilots must be an integer from 0 to %[2]d, not %[1]s", shorten(value), maxPilots)
		}
		p.Pilots, p.NoPilots = int(n), n == 0
		return nil
	case "message", "max_cpu", "max_bandwidth", "max_lifetime":
	default:
		return fmt.Errorf("unknown key %q (valid keys: %s)", shorten(key), keys)
	}
	text, err := unquote(value)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	switch key {
	case "message":
		p.Message = oneLine(text)
	case "max_cpu":
		p.CPU, err = ParseCPU(text)
	case "max_bandwidth":
		p.Bandwidth, err = ParseRate(text)
	case "max_lifetime":
		p.Lifetime, err = parseTime(text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

func parseBool(key, value string) (bool, error) {
	if value != "true" && value != "false" {
		return false, fmt.Errorf("%s must be true or false, not %s", key, shorten(value))
	}
	return value == "true", nil
}

// split splits a line into its key and its still quoted value. ok is false for a blank line or a comment.
func split(line string) (key, value string, ok bool, err error) {
	if strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		return "", "", false, fmt.Errorf("the line contains control characters")
	}
	line = strings.Trim(line, " \t")
	if line == "" || line[0] == '#' {
		return "", "", false, nil
	}
	if line[0] == '[' {
		return "", "", false, fmt.Errorf("a policy file cannot contain tables (valid keys: %s)", keys)
	}
	key, value, found := strings.Cut(line, "=")
	key, value = strings.TrimRight(key, " \t"), strings.TrimLeft(value, " \t")
	if !found || key == "" || strings.Trim(key, "abcdefghijklmnopqrstuvwxyz_") != "" {
		return "", "", false, fmt.Errorf("%q does not have the form KEY = VALUE (valid keys: %s)", shorten(line), keys)
	}
	end := len(value)
	if value != "" && (value[0] == '"' || value[0] == '\'') {
		end = stringEnd(value)
		if end == 0 {
			return "", "", false, fmt.Errorf("%s: the string has no closing quote on the same line", key)
		}
	} else if i := strings.IndexByte(value, '#'); i >= 0 {
		end = i
	}
	rest := strings.TrimLeft(value[end:], " \t")
	if rest != "" && rest[0] != '#' {
		return "", "", false, fmt.Errorf("%s: unexpected %q after the value", key, shorten(rest))
	}
	value = strings.TrimRight(value[:end], " \t")
	if value == "" {
		return "", "", false, fmt.Errorf("%s has no value", key)
	}
	return key, value, true, nil
}

// stringEnd returns the index after the closing quote of the string at the start of s, or 0 if the string is
// unterminated.
func stringEnd(s string) int {
	for i := 1; i < len(s); i++ {
		switch {
		case s[i] == s[0]:
			return i + 1
		case s[i] == '\\' && s[0] == '"':
			i++
		}
	}
	return 0
}

// unquote returns the content of a quoted string. Single quotes are literal. Within double quotes, a
// backslash escapes a double quote or a backslash.
func unquote(s string) (string, error) {
	if s[0] == '\'' {
		return s[1 : len(s)-1], nil
	}
	if s[0] != '"' {
		return "", fmt.Errorf("the value %s must be in quotes", shorten(s))
	}
	var b strings.Builder
	s = s[1 : len(s)-1]
	for s != "" {
		i := strings.IndexByte(s, '\\')
		if i < 0 {
			b.WriteString(s)
			break
		}
		b.WriteString(s[:i])
		s = s[i+1:] // never empty, because stringEnd does not accept an escaped quote as the end of the string
		if s[0] != '"' && s[0] != '\\' {
			return "", fmt.Errorf(`invalid escape sequence: only \" and \\ are supported`)
		}
		b.WriteByte(s[0])
		s = s[1:]
	}
	return b.String(), nil
}

// oneLine makes s safe for a terminal or a log line. It replaces unprintable characters, collapses white
// space, and truncates s to MaxMessage bytes.
func oneLine(s string) string {
	s = strings.Join(strings.Fields(strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return ' '
		}
		return r
	}, s)), " ")
	if len(s) > MaxMessage {
		cut := MaxMessage
		for !utf8.RuneStart(s[cut]) {
			cut--
		}
		s = s[:cut]
	}
	return s
}

// shorten truncates user input for an error message.
func shorten(s string) string {
	const maxLength = 40
	if len(s) <= maxLength {
		return s
	}
	return strings.ToValidUTF8(s[:maxLength], "") + "..."
}
