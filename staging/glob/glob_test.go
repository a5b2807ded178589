package glob

import (
	"path"
	"strings"
	"testing"
)

// oracle is a simple recursive implementation of matching.
func oracle(pattern, name []string) bool {
	if len(pattern) == 0 {
		return true // the pattern matched the path or one of its parents
	}
	if len(name) == 0 {
		return false
	}
	if pattern[0] == "**" {
		if len(pattern) == 1 {
			return true
		}
		return oracle(pattern[1:], name) || oracle(pattern, name[1:])
	}
	ok, err := path.Match(pattern[0], name[0])
	return ok && err == nil && oracle(pattern[1:], name[1:])
}

// Match agrees with the oracle for all patterns and paths of up to four elements.
func TestGlobAgainstRecursion(t *testing.T) {
	combine := func(elems []string, n int, yield func([]string)) {
		var rec func(prefix []string)
		rec = func(prefix []string) {
			if len(prefix) > 0 {
				yield(prefix)
			}
			if len(prefix) < n {
				for _, e := range elems {
					rec(append(prefix[:len(prefix):len(prefix)], e))
				}
			}
		}
		rec(nil)
	}
	combine([]string{"a", "*", "**", "?b"}, 4, func(pattern []string) {
		g, err := parse("/" + strings.Join(pattern, "/"))
		if err != nil {
			t.Fatal(err)
		}
		combine([]string{"a", "b", "ab"}, 4, func(name []string) {
			if got, want := g.Match(strings.Join(name, "/"), false), oracle(pattern, name); got != want {
				t.Fatalf("pattern %q, path %q: Match = %v, want %v", pattern, name, got, want)
			}
		})
	})
}
