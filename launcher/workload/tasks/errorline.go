package tasks

import (
	"bytes"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// stackFrame matches a line that follows the message in a stack trace of Java, JavaScript or .NET.
var stackFrame = lazyregexp.New(`^\s+(at \S.*[):\d\]]|\.\.\. \d+ (more|common frames omitted))\s*$`)

// ErrorLine is like [LastLine] for a program's standard error. If that ends with the frames of a stack trace, it
// returns the line before them.
func ErrorLine(text []byte) string {
	rest := bytes.TrimRight(text, "\r\n \t")
	for {
		start := bytes.LastIndexByte(rest, '\n') + 1
		if start == 0 || !stackFrame.MatchString(string(rest[start:])) {
			return LastLine(rest)
		}
		rest = bytes.TrimRight(rest[:start], "\r\n \t")
	}
}
