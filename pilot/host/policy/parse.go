package policy

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// keys lists the valid keys, for error messages.
const keys = "deny, message, sandbox, shared, max_cpu, max_bandwidth, max_pilots, max_lifetime"

// Parse parses a policy in TOML. An error is a single line with the line number and the problem.
func Parse(data []byte) (Policy, error) {
	data, err := textfile.Read(bytes.NewReader(data), maxSize)
	if err != nil {
		return Policy{}, err
	}
	data = textfile.UnixLines(data)

	var values map[string]any
	if err := toml.Unmarshal(data, &values); err != nil {
		return Policy{}, syntaxError(data, err)
	}

	// Only the parser knows the line of a key.
	var p Policy
	var parser unstable.Parser
	for parser.Reset(data); parser.NextExpression(); {
		names := parser.Expression().Key()
		names.Next()
		key := names.Node()
		if err := p.set(string(key.Data), values[string(key.Data)]); err != nil {
			return Policy{}, fmt.Errorf("line %d: %w", parser.Shape(key.Raw).Start.Line, err)
		}
	}
	return p, nil
}

// syntaxError describes an error of the TOML library, and quotes its line of data.
func syntaxError(data []byte, err error) error {
	problem := fmt.Sprintf("%.150s", oneLine(err.Error()))
	decodeErr, ok := errors.AsType[*toml.DecodeError](err)
	if !ok {
		return errors.New(problem)
	}
	lines := strings.Split(string(data), "\n")
	number, _ := decodeErr.Position()
	return fmt.Errorf("line %d: %q is not valid TOML: %s", number, shorten(oneLine(lines[number-1])), problem)
}

// set checks the value of one key and stores it in p.
func (p *Policy) set(key string, value any) (err error) {
	switch key {
	case "deny":
		p.Deny, err = asBool(value)
	case "sandbox":
		p.Sandbox, err = asBool(value)
	case "shared":
		var allowed bool
		allowed, err = asBool(value)
		p.NoShared = !allowed
	case "max_pilots":
		n, ok := value.(int64)
		if !ok || n < 0 || n > maxPilots {
			err = fmt.Errorf("the value %s must be an integer from 0 to %d", describe(value), maxPilots)
		}
		p.Pilots = int(n)
		p.NoPilots = n == 0
	case "message":
		p.Message, err = parseString(value, func(s string) (string, error) { return oneLine(s), nil })
	case "max_cpu":
		p.CPU, err = parseString(value, ParseCPU)
	case "max_bandwidth":
		p.Bandwidth, err = parseString(value, ParseRate)
	case "max_lifetime":
		p.Lifetime, err = parseString(value, parseTime)
	default:
		return fmt.Errorf("unknown key %q (valid keys: %s)", shorten(key), keys)
	}

	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

func asBool(value any) (bool, error) {
	b, ok := value.(bool)
	if !ok {
		return false, fmt.Errorf("the value %s must be true or false", describe(value))
	}
	return b, nil
}

func parseString[T any](value any, parse func(string) (T, error)) (result T, err error) {
	s, ok := value.(string)
	if !ok {
		return result, fmt.Errorf("the value %s must be in quotes", describe(value))
	}
	return parse(s)
}

// describe formats a value for an error message.
func describe(value any) string {
	if s, ok := value.(string); ok {
		return strconv.Quote(shorten(s))
	}
	return shorten(oneLine(fmt.Sprint(value)))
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
