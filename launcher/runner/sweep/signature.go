package sweep

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// signatureLines is the number of final lines that identify a failure. The last line is not enough, because R, Java
// and Node.js end different errors with the same one.
const signatureLines = 50

// incidental matches the texts with letters that differ between two occurrences of one error: addresses, exponents,
// and a pilot's directories in that of its session.
var incidental = lazyregexp.New(`0x[0-9a-fA-F]+|\de[-+]?\d|[^\s"']*/s-[a-z2-7]{8}/[^/\s]*`)

// signature returns a digest that is equal for tasks that have failed in the same way. It covers the exit status and
// the words at the end of the error text, except the words of the task's own values. It ignores numbers.
func signature(exit int, errorText string, values []string) string {
	own := wordsOf(strings.Join(values, " "))
	isOwn := func(word string) bool { return slices.Contains(own, word) }

	lines := strings.Split(errorText, "\n")
	lines = lines[max(0, len(lines)-signatureLines):]
	for i, line := range lines {
		lines[i] = strings.Join(slices.DeleteFunc(wordsOf(project.RelativePaths(line)), isOwn), " ")
	}

	h := fnv.New64a()
	fmt.Fprint(h, exit, slices.Compact(lines)) // tasks can fail after different numbers of progress lines
	return fmt.Sprintf("%016x", h.Sum64())
}

func wordsOf(text string) []string {
	return strings.FieldsFunc(incidental.ReplaceAllString(text, " "), func(r rune) bool { return !unicode.IsLetter(r) })
}
