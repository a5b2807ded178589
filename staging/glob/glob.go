package glob

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Check returns an error if an output glob is invalid.
//
// A glob is a relative, slash-separated pattern. Each element is matched as by [path.Match] ("*", "?",
// "[a-z]", none of which matches a slash). The element "**" matches any number of elements. "{a,b}"
// matches either alternative, as in a shell. A glob that matches a directory also matches everything below
// it.
func Check(pattern string) error {
	_, err := parse(pattern)
	return err
}

// Limits of a glob.
const (
	maxGlobElems   = 64
	maxGlobChoices = 256
)

// A Glob is a parsed file name pattern. It matches a path if one of the alternatives that its braces
// expand to does.
type Glob struct {
	Pattern string
	choices []choice
}

// A choice is a pattern without braces, split into elements. It is matched as a small automaton whose
// states are the positions in the pattern.
type choice []string

// A SyntaxError reports an invalid pattern.
type SyntaxError struct {
	Role    string // what the pattern is for, such as "output"; a caller may replace it
	Pattern string
	Err     error
}

func (e *SyntaxError) Error() string {
	if len(e.Pattern) > wire.MaxPath {
		return fmt.Sprintf("%s %.64q...: %v", e.Role, e.Pattern, e.Err)
	}
	return fmt.Sprintf("%s %q: %v", e.Role, e.Pattern, e.Err)
}

// parse parses a pattern; see [Check] for the syntax. The error is a [SyntaxError].
func parse(pattern string) (*Glob, error) {
	invalid := func(err error) error { return &SyntaxError{Role: "output", Pattern: pattern, Err: err} }
	if len(pattern) > wire.MaxPath {
		return nil, invalid(fmt.Errorf("the pattern is longer than %d bytes", wire.MaxPath))
	}
	g := &Glob{Pattern: pattern}
	texts, ok := expandBraces(pattern, maxGlobChoices)
	if !ok {
		return nil, invalid(fmt.Errorf("the braces expand to more than %d patterns", maxGlobChoices))
	}
	for _, text := range texts {
		c, err := parseChoice(text)
		if err != nil {
			return nil, invalid(err)
		}
		g.choices = append(g.choices, c)
	}
	return g, nil
}

// expandBraces expands "x{a,b}" to "xa" and "xb". Braces that are unmatched or contain no comma are literal, as
// in a shell. The result ok is false if there would be more than limit patterns.
func expandBraces(pattern string, limit int) (texts []string, ok bool) {
	open, depth := -1, 0
	var commas []int
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '\\':
			i++
		case '{':
			if depth == 0 {
				open, commas = i, nil
			}
			depth++
		case ',':
			if depth == 1 {
				commas = append(commas, i)
			}
		case '}':
			if depth == 0 {
				continue
			}
			depth--
			if depth > 0 || len(commas) == 0 {
				continue
			}
			from := open + 1
			for _, to := range append(commas, i) {
				more, ok := expandBraces(pattern[:open]+pattern[from:to]+pattern[i+1:], limit-len(texts))
				if !ok {
					return nil, false
				}
				texts = append(texts, more...)
				from = to + 1
			}
			return texts, true
		}
	}
	return []string{pattern}, limit > 0
}

func parseChoice(pattern string) (choice, error) {
	bad := func(why string) (choice, error) { return nil, errors.New(why) }
	switch {
	case pattern == "":
		return bad("the pattern is empty")
	case strings.HasPrefix(pattern, "/"):
		return nil, hint.Errorf(errors.New("the pattern is absolute"), "write the pattern relative to the worker's directory, without the leading /")
	}
	var g choice
	for elem := range strings.SplitSeq(pattern, "/") {
		switch elem {
		case "", ".":
			continue
		case "..":
			return bad("the pattern points outside the worker's directory")
		}
		if _, err := path.Match(elem, ""); errors.Is(err, path.ErrBadPattern) {
			return nil, hint.Errorf(errors.New("the pattern is malformed"), `to match a literal [ or \, write \[ or \\`)
		}
		if elem == "**" && len(g) > 0 && g[len(g)-1] == "**" {
			continue
		}
		g = append(g, elem)
	}
	switch n := len(g); {
	case n == 0 || g[n-1] == "**": // the pattern must match at least one element
		g = append(g, "*")
	case n > maxGlobElems:
		return bad("the pattern has too many path elements")
	}
	return g, nil
}

// Match reports whether the pattern matches a path or a directory above it.
func (g *Glob) Match(name string) bool {
	return slices.ContainsFunc(g.choices, func(c choice) bool { return c.match(name) })
}

func (g choice) match(name string) bool {
	states := make([]bool, len(g)+1)
	states[0] = true
	g.close(states)
	next := make([]bool, len(states))
	for elem := range strings.SplitSeq(name, "/") {
		clear(next)
		for i, on := range states[:len(g)] {
			if !on {
				continue
			}
			if g[i] == "**" {
				next[i] = true
			} else if ok, _ := path.Match(g[i], elem); ok {
				next[i+1] = true
			}
		}
		g.close(next)
		states, next = next, states
		if states[len(g)] {
			return true
		}
		if !slices.Contains(states, true) {
			return false
		}
	}
	return false
}

// close adds the automaton states that are reachable without consuming a path element, because "**" may
// match nothing.
func (g choice) close(states []bool) {
	for i, elem := range g {
		if states[i] && elem == "**" {
			states[i+1] = true
		}
	}
}
