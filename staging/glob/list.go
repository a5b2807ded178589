package glob

import (
	"path"
	"slices"
	"strings"
)

// A List selects a path if the last of its globs that matches the path is not an exclusion.
type List []*Glob

// ParseList parses several patterns.
func ParseList(patterns []string) (List, error) {
	var l List
	for _, pattern := range patterns {
		g, err := parse(pattern)
		if err != nil {
			return nil, err
		}
		l = append(l, g)
	}
	return l, nil
}

// Match reports whether the list selects a path that is not a directory.
func (l List) Match(name string) bool { return l.MatchEntry(name, false) }

// MatchEntry reports whether the list selects a file or directory. A directory that is not selected may
// contain paths that are, and the reverse.
func (l List) MatchEntry(name string, isDir bool) bool {
	for _, g := range slices.Backward(l) {
		if g.Match(name, isDir) {
			return !g.Excludes
		}
	}
	return false
}

// Enters reports whether a path inside dir could be selected.
func (l List) Enters(dir string) bool {
	elems := strings.Split(dir, "/")
	enters := func(c choice) bool {
		for i := 0; i < min(len(c.elems), len(elems)) && c.elems[i] != "**"; i++ {
			if ok, _ := path.Match(c.elems[i], elems[i]); !ok {
				return c.anyDepth
			}
		}
		return true
	}
	return l.decide(dir, enters)
}

// Names reports whether a glob names the directory dir itself, or a path through it. The last element of dir
// must match a pattern element other than "*" and "**". For example, "env/bin" and "env*" name env, but
// "*" and "*.csv" do not. A glob that matches only a parent of dir does not name dir.
func (l List) Names(dir string) bool {
	elems := strings.Split(dir, "/")
	return l.decide(dir, func(c choice) bool {
		if c.anyDepth {
			return names(c.elems, elems[len(elems)-1:])
		}
		return names(c.elems, elems)
	})
}

// decide reports whether test is true for a glob that is not followed by an exclusion of the directory dir.
func (l List) decide(dir string, test func(choice) bool) bool {
	for _, g := range slices.Backward(l) {
		switch {
		case g.Excludes && g.Match(dir, true):
			return false
		case !g.Excludes && slices.ContainsFunc(g.choices, test):
			return true
		}
	}
	return false
}

func names(pattern, elems []string) bool {
	if len(pattern) == 0 {
		return false
	}
	if pattern[0] == "**" {
		for i := range elems {
			if names(pattern[1:], elems[i:]) {
				return true
			}
		}
		return false
	}
	ok, _ := path.Match(pattern[0], elems[0])
	if len(elems) == 1 {
		return ok && pattern[0] != "*"
	}
	return ok && names(pattern[1:], elems[1:])
}

// Anchored returns a list whose globs select paths only from the top of the tree, as if each started with
// a slash. It selects a subset of the paths that l selects. Use it where a pattern grants a permission.
func (l List) Anchored() List {
	var anchored List
	for _, g := range l {
		choices := slices.Clone(g.choices)
		for i := range choices {
			choices[i].anyDepth = choices[i].anyDepth && g.Excludes
		}
		anchored = append(anchored, &Glob{Pattern: g.Pattern, Excludes: g.Excludes, choices: choices})
	}
	return anchored
}

// AlsoIn returns a pattern that matches the same paths as the given one, and also those paths below the
// directory dir.
func AlsoIn(dir, pattern string) string {
	if dir == "" || !strings.Contains(strings.TrimRight(pattern, "/"), "/") {
		return pattern
	}
	body := strings.TrimPrefix(pattern, "!")
	return strings.TrimSuffix(pattern, body) + "{," + Literal(dir) + "/}" + body
}

// ThroughLink extends a pattern that starts with the path link, so that it also matches below the path target.
// The result ok is false if the pattern starts otherwise.
func ThroughLink(pattern, link, target string) (extended string, ok bool) {
	body := strings.TrimLeft(strings.TrimPrefix(pattern, "!"), "/")
	rest, ok := strings.CutPrefix(body, link)
	if !ok || (rest != "" && rest[0] != '/') {
		return pattern, false
	}
	return strings.TrimSuffix(pattern, body) + "{" + Literal(link)[1:] + "," + Literal(target) + "}" + rest, true
}

// Literal returns a pattern that matches only the given relative path, and the paths below it.
func Literal(path string) string {
	quoted := []byte{'/'}
	for _, c := range []byte(path) {
		if strings.IndexByte(`\*?[]{},`, c) >= 0 {
			quoted = append(quoted, '\\')
		}
		quoted = append(quoted, c)
	}
	return string(quoted)
}
