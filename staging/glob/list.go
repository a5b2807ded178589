package glob

import (
	"path"
	"slices"
	"strings"
)

// A List matches a path if any of its globs does.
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

// Match reports whether a glob matches a path or a directory above it.
func (l List) Match(name string) bool {
	return slices.ContainsFunc(l, func(g *Glob) bool { return g.Match(name) })
}

// Enters reports whether a path inside dir could match.
func (l List) Enters(dir string) bool {
	elems := strings.Split(dir, "/")
	enters := func(c choice) bool {
		for i := 0; i < min(len(c), len(elems)) && c[i] != "**"; i++ {
			if ok, _ := path.Match(c[i], elems[i]); !ok {
				return false
			}
		}
		return true
	}
	return slices.ContainsFunc(l, func(g *Glob) bool { return slices.ContainsFunc(g.choices, enters) })
}

// Names reports whether a glob names the directory dir itself, or a path through it. The last element of dir
// must match a pattern element other than "*" and "**". For example, "env/bin" and "**/env*" name env, but
// "*" and "**/*.csv" do not. A glob that matches only a parent of dir does not name dir.
func (l List) Names(dir string) bool {
	elems := strings.Split(dir, "/")
	return slices.ContainsFunc(l, func(g *Glob) bool {
		return slices.ContainsFunc(g.choices, func(c choice) bool { return c.names(elems) })
	})
}

func (c choice) names(elems []string) bool {
	if len(c) == 0 {
		return false
	}
	if c[0] == "**" {
		for i := range elems {
			if c[1:].names(elems[i:]) {
				return true
			}
		}
		return false
	}
	ok, _ := path.Match(c[0], elems[0])
	if len(elems) == 1 {
		return ok && c[0] != "*"
	}
	return ok && c[1:].names(elems[1:])
}

// AlsoIn returns a pattern that matches the same paths as the given one, and also those paths below the
// directory dir.
func AlsoIn(dir, pattern string) string {
	if dir == "" {
		return pattern
	}
	return "{," + quote(dir) + "/}" + pattern
}

// Either returns a pattern that matches exactly two paths.
func Either(a, b string) string { return "{" + quote(a) + "," + quote(b) + "}" }

// quote returns a pattern that matches exactly the given path.
func quote(path string) string {
	var quoted strings.Builder
	for _, r := range path {
		if strings.ContainsRune(`\*?[]{},`, r) {
			quoted.WriteByte('\\')
		}
		quoted.WriteRune(r)
	}
	return quoted.String()
}
