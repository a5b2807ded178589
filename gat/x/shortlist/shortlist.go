// Package shortlist shortens the lists in messages, as in "a, b and 3 more".
package shortlist

import (
	"fmt"
	"strings"
)

// Of returns the first n names of a list, and the number of the others.
func Of(names []string, n int) string { return Join(names[:min(n, len(names))], len(names)) }

// Join returns the first names of a list that has total entries, and the number of the others.
func Join(first []string, total int) string {
	return strings.Join(first, ", ") + more(" ", total-len(first))
}

// JoinClauses is like [Join] for entries such as commands or errors, which it separates with semicolons.
func JoinClauses(first []string, total int) string {
	return strings.Join(first, "; ") + more("; ", total-len(first))
}

func more(separator string, n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf("%sand %d more", separator, n)
}
