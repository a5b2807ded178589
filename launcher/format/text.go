package format

import (
	"strings"
	"unicode/utf8"

	"github.com/xrash/smetrics"

	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
)

// Plural returns word if n is 1, and otherwise word with an "s" appended.
func Plural(n int, word string) string {
	if n == 1 {
		return word
	}
	return word + "s"
}

// Because returns a reason after a colon, to be appended to a sentence. It returns "" for an empty reason.
func Because(reason string) string { return optional(": ", reason) }

// Flat returns text on one line, with each run of white space replaced by one space.
func Flat(text string) string { return strings.Join(strings.Fields(text), " ") }

// Shortened truncates s to at most n bytes, where n is at least 3. A truncated result ends with "...".
func Shortened(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-3], "") + "..."
}

// Wrap writes text in lines of at most width columns, breaking only between words. The first line has the
// prefix first, and all other lines have the prefix others.
func Wrap(b *strings.Builder, text, first, others string, width int) {
	line := first
	empty := true
	for _, word := range strings.Fields(text) {
		if !empty && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			b.WriteString(line + "\n")
			line = others
			empty = true
		}
		if !empty {
			line += " "
		}
		line = line + word
		empty = false
	}
	b.WriteString(strings.TrimRight(line, " ") + "\n")
}

// SomeOf returns the first five names of a list, and the number of the others.
func SomeOf(names []string) string { return shortlist.Of(names, 5) }

// maxEdits is the largest edit distance at which [Nearest] suggests a word.
const maxEdits = 2

// Nearest returns the known word that is most similar to typed, or "" if none is near. A word that starts
// with typed counts as near, if typed has at least three bytes.
func Nearest(typed string, known []string) string {
	nearest := ""
	fewest := maxEdits + 1
	for _, word := range known {
		edits := smetrics.WagnerFischer(typed, word, 1, 1, 1)
		if len(typed) > maxEdits && strings.HasPrefix(word, typed) {
			edits = 1
		}
		if edits < fewest && edits < max(len(typed), len(word)) {
			nearest = word
			fewest = edits
		}
	}
	return nearest
}

// Shown formats a file name for display. It quotes the name if it is empty or contains characters that
// need escaping.
func Shown(name string) string {
	if q := quoted.Path(name); q != `"`+name+`"` || name == "" {
		return q
	}
	return name
}
