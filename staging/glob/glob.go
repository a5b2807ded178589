package glob

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Check returns a [SyntaxError] if one of a user's patterns is invalid, or if the first one excludes paths.
func Check(patterns ...string) error {
	list, err := ParseList(patterns)
	if len(list) > 0 && list[0].Excludes {
		err = hint.Errorf(errors.New("no earlier pattern selects files to exclude"), "to select all other files, give the pattern '**' first")
		return &SyntaxError{Role: "output", Pattern: patterns[0], Err: err}
	}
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
	Pattern  string
	Excludes bool // the pattern starts with "!"
	choices  []choice
}

// A choice is a pattern without braces, split into elements. It is matched as a small automaton whose
// states are the positions in the pattern.
type choice struct {
	elems    []string
	anyDepth bool // a match may start in any directory
	dirsOnly bool
}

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
	return fmt.Sprintf("%s %s: %v", e.Role, quoted.Path(e.Pattern), e.Err)
}

// parse parses a pattern. The error is a [SyntaxError].
func parse(pattern string) (*Glob, error) {
	invalid := func(err error) error { return &SyntaxError{Role: "output", Pattern: pattern, Err: err} }
	if len(pattern) > wire.MaxPath {
		return nil, invalid(fmt.Errorf("the pattern is longer than %d bytes", wire.MaxPath))
	}
	body, excludes := strings.CutPrefix(pattern, "!")
	g := &Glob{Pattern: pattern, Excludes: excludes}
	texts, ok := expandBraces(body, maxGlobChoices)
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
	open := -1
	depth := 0
	var commas []int
	for i := 0; i < len(pattern); i++ {
		switch pattern[i] {
		case '\\':
			i++
		case '{':
			if depth == 0 {
				open = i
				commas = nil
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
	if pattern == "" {
		return choice{}, errors.New("the pattern is empty")
	}

	var elems []string
	for elem := range strings.SplitSeq(pattern, "/") {
		switch elem {
		case "", ".":
			continue
		case "..":
			return choice{}, errors.New("the pattern points outside the worker's directory")
		}
		elem = namedClasses.Replace(elem)
		elem = bracketOrEscape.ReplaceAllStringFunc(elem, withCaret)
		if _, err := path.Match(elem, ""); errors.Is(err, path.ErrBadPattern) {
			return choice{}, hint.Errorf(errors.New("the pattern is malformed"), `to match a literal [ or \, write \[ or \\`)
		}
		if elem == "**" && len(elems) > 0 && elems[len(elems)-1] == "**" {
			continue
		}
		elems = append(elems, elem)
	}
	if len(elems) > maxGlobElems {
		return choice{}, errors.New("the pattern has too many path elements")
	}

	c := choice{
		elems:    elems,
		anyDepth: !strings.Contains(strings.TrimRight(pattern, "/"), "/"),
		dirsOnly: len(elems) > 0 && strings.HasSuffix(pattern, "/"),
	}
	if len(elems) == 0 || elems[len(elems)-1] == "**" { // the pattern must match at least one element
		c.elems = append(elems, "*")
	}
	return c, nil
}

// namedClasses expands the POSIX classes that may occur inside brackets.
var namedClasses = strings.NewReplacer(
	"[:alnum:]", "a-zA-Z0-9", "[:alpha:]", "a-zA-Z", "[:digit:]", "0-9", "[:lower:]", "a-z", "[:upper:]", "A-Z",
	"[:xdigit:]", "0-9a-fA-F", "[:blank:]", " \t", "[:space:]", " \t-\r")

// bracketOrEscape matches an escaped character or a character class.
var bracketOrEscape = regexp.MustCompile(`\\.|\[(\\.|[^]\\])*\]`)

// withCaret rewrites the class "[!a]" to "[^a]", which is the only negation that [path.Match] knows.
func withCaret(class string) string {
	if rest, ok := strings.CutPrefix(class, "[!"); ok {
		return "[^" + rest
	}
	return class
}

// Match reports whether the pattern matches a path or a directory above it. It ignores g.Excludes.
func (g *Glob) Match(name string, isDir bool) bool {
	return slices.ContainsFunc(g.choices, func(c choice) bool { return c.match(name, isDir) })
}

func (c choice) match(name string, isDir bool) bool {
	end := len(c.elems)
	states := make([]bool, end+1)
	states[0] = true
	c.close(states)
	next := make([]bool, len(states))

	for elem := range strings.SplitSeq(name, "/") {
		if states[end] { // a directory above the path has matched
			return true
		}

		clear(next)
		next[0] = c.anyDepth
		for i, on := range states[:end] {
			if !on {
				continue
			}
			if c.elems[i] == "**" {
				next[i] = true
			} else if ok, _ := path.Match(c.elems[i], elem); ok {
				next[i+1] = true
			}
		}

		c.close(next)
		states, next = next, states
		if !slices.Contains(states, true) {
			return false
		}
	}
	return states[end] && (isDir || !c.dirsOnly)
}

// close adds the automaton states that are reachable without consuming a path element, because "**" may
// match nothing.
func (c choice) close(states []bool) {
	for i, elem := range c.elems {
		if states[i] && elem == "**" {
			states[i+1] = true
		}
	}
}
