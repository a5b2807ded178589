package terminal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"
)

// shown returns what is shown for a character: itself, or a question mark for one that a
// terminal would obey, or that changes the order in which others are read.
func shown(r rune) rune {
	switch {
	case r < ' ', r >= 0x7f && r < 0xa0, r == utf8.RuneError, // control characters, and what is not UTF-8
		r == 0x061c, r == 0x200e, r == 0x200f, r >= 0x2028 && r <= 0x202e, r >= 0x2066 && r <= 0x2069:
		return '?'
	}
	return r
}

// Plain makes a text fit for people, whoever wrote parts of it: the names of files, remote
// programs and servers speak in our messages. Nothing in it moves the cursor, and its
// further lines are indented, so that none looks like a message of ours.
func Plain(s string) string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	for i, l := range lines {
		lines[i] = shorten(strings.Map(shown, strings.ReplaceAll(l, "\t", "  ")))
	}
	return strings.Join(lines, "\n  ")
}

// maxLine limits the characters in a line of a message, which may quote a value of any length.
const maxLine = 2000

// shorten takes out the middle of a line that is too long.
func shorten(s string) string {
	if len(s) <= maxLine {
		return s
	}
	r := []rune(s)
	if len(r) <= maxLine {
		return s
	}
	return fmt.Sprintf("%s ... (%d characters) ... %s", string(r[:maxLine/2]), len(r)-maxLine, string(r[len(r)-maxLine/2:]))
}

// PlainFile is a file, mostly a terminal, for documents of many lines in which others had a
// word: it shows characters, and obeys nobody but us.
type PlainFile struct{ *os.File }

func (f PlainFile) Write(p []byte) (int, error) {
	text := strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return shown(r)
	}, string(p))
	if _, err := f.File.WriteString(text); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteString implements [io.StringWriter].
func (f PlainFile) WriteString(s string) (int, error) { return f.Write([]byte(s)) }

// Seconds writes a number of seconds for people.
func Seconds(s float64) string {
	if s < 60 {
		return fmt.Sprintf("%.1f s", s)
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

// ShortPath writes a path relative to the working directory if it is below it.
func ShortPath(path string) string {
	wd, err := os.Getwd()
	if err != nil {
		return path
	}
	rel, err := filepath.Rel(wd, path)
	if err != nil || !filepath.IsLocal(rel) {
		return path
	}
	return "." + string(filepath.Separator) + rel
}

// Since writes how long ago something was, in two units at most.
func Since(t, now time.Time) string {
	d := now.Sub(t)
	switch {
	case t.IsZero():
		return "?"
	case d < time.Minute:
		return fmt.Sprintf("%d s", int(max(0, d).Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	}
	return fmt.Sprintf("%d d", int(d.Hours()/24))
}
