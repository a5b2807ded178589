package tasks

import (
	"bytes"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// stackFrame matches a line that follows the message in a stack trace of Java, JavaScript or .NET.
var stackFrame = lazyregexp.New(`^\s+(at \S.*[):\d\]]|\.\.\. \d+ (more|common frames omitted))\s*$`)

// ErrorLine is like [LastLine] for a program's standard error. If that ends with the frames of a stack trace, it
// returns the line before them.
func ErrorLine(text []byte) string { return LastLine(withoutFrames(text)) }

// withoutFrames removes white space and the frames of a stack trace from the end of text. It keeps the first line.
func withoutFrames(text []byte) []byte {
	rest := bytes.TrimRight(text, "\r\n \t")
	for {
		start := bytes.LastIndexByte(rest, '\n') + 1
		if start == 0 || !stackFrame.MatchString(string(rest[start:])) {
			return rest
		}
		rest = bytes.TrimRight(rest[:start], "\r\n \t")
	}
}

// OutputEnds holds the last bytes of a program's standard output and standard error.
type OutputEnds struct{ Stdout, Stderr []byte }

// UsesStdout reports whether the cause of a failure must be taken from standard output, because standard error is blank.
// Many simulation codes print their errors there.
func (o OutputEnds) UsesStdout() bool { return len(bytes.TrimSpace(o.Stderr)) == 0 }

// ErrorText returns the output that may explain a failure.
func (o OutputEnds) ErrorText() []byte {
	if o.UsesStdout() {
		return o.Stdout
	}
	return o.Stderr
}

// maxCauseLines is the number of lines at the end of standard output in which an error message may begin.
const maxCauseLines = 4

// errorLabel matches the label of an error message, but not a measurement such as "error = 0.01".
var errorLabel = lazyregexp.New(`\b(ERROR|FATAL)\b|(?i:error|fatal|exception)!?:\s*[^\s\d.+-]`)

// Cause returns one line that most probably says why the program has failed, or "" if it has printed no text.
//
// In standard output, other lines often follow the error message, as LAMMPS's "Last command" does. The result then joins
// the message and those lines.
func (o OutputEnds) Cause() string {
	if !o.UsesStdout() {
		return ErrorLine(o.Stderr)
	}

	text := bytes.TrimSpace(o.Stdout)
	if bytes.IndexByte(text, 0) >= 0 { // binary data
		return ""
	}

	var lines []string
	for rest := withoutFrames(text); len(rest) > 0 && len(lines) < maxCauseLines; {
		line := strings.TrimSpace(LastLine(rest))
		rest = bytes.TrimSpace(rest[:bytes.LastIndexByte(rest, '\n')+1])
		if !strings.ContainsFunc(line, isAlphanumeric) { // a border, or only the code that resets the colour
			continue
		}

		lines = slices.Insert(lines, 0, line)
		if errorLabel.MatchString(line) {
			return strings.Join(lines, " | ")
		}
	}
	if len(lines) == 0 {
		return ""
	}
	return lines[len(lines)-1]
}

func isAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
