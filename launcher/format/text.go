package format

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/xrash/smetrics"
)

// Plural returns a word as it stands after a number.
func Plural(n int, word string) string {
	if n == 1 {
		return word
	}
	return word + "s"
}

// Because returns a reason after a colon, to be appended to a sentence. It returns "" for an empty reason.
func Because(reason string) string { return optional(": ", reason) }

// OneLine makes an error fit for a line.
func OneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// Shortened cuts a text at n bytes.
func Shortened(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-3], "") + "..."
}

// DidYouMean returns `; did you mean "x"?` for the known word nearest to got, or nothing
// when none is near.
func DidYouMean(got string, known []string) string {
	if word := Nearest(got, known); word != "" {
		return fmt.Sprintf("; did you mean %q?", word)
	}
	return ""
}

// maxEdits is how many letters may be missing, too many or other ones.
const maxEdits = 2

// Nearest returns the known word that is most like the one typed, or "" when none is
// near. A word of which somebody typed the beginning is near.
func Nearest(typed string, known []string) string {
	nearest, fewest := "", maxEdits+1
	for _, word := range known {
		edits := smetrics.WagnerFischer(typed, word, 1, 1, 1)
		if len(typed) > maxEdits && strings.HasPrefix(word, typed) {
			edits = 1
		}
		if edits < fewest && edits < max(len(typed), len(word)) {
			nearest, fewest = word, edits
		}
	}
	return nearest
}

// Shown is a name of a file for people: in quotes if it has anything but plain characters.
func Shown(name string) string {
	if q := strconv.Quote(name); q != `"`+name+`"` || name == "" {
		return q
	}
	return name
}
