package terminal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// printable returns r, or a question mark if r is a control character or changes the direction of text.
func printable(r rune) rune {
	switch {
	case r < ' ', r >= 0x7f && r < 0xa0, r == utf8.RuneError, // control characters and invalid UTF-8
		r == 0x061c, r == 0x200e, r == 0x200f, r >= 0x2028 && r <= 0x202e, r >= 0x2066 && r <= 0x2069:
		return '?'
	}
	return r
}

// Plain makes a message safe to print. Messages can contain untrusted text from file names, remote
// programs and servers. Plain replaces control characters and shortens very long lines. It indents all
// lines but the first, so that they cannot be mistaken for separate zorilla messages. It quotes the
// arguments in hints for the user's shell, and leaves hints whole up to [format.MaxHintBytes], so that they can be pasted.
func Plain(s string) string {
	s, hints := hint.Split(s)
	lines := printableLines(s)
	for i, l := range lines {
		lines[i] = shorten(l)
	}

	room := format.MaxHintBytes // a remote program can print the label of a hint too
	for _, h := range hints {
		for _, l := range printableLines(hint.Add("", usershell.Current().Requote(h)))[1:] {
			if len(l) > room {
				l = shorten(l)
			}
			room -= len(l)
			lines = append(lines, l)
		}
	}
	return strings.Join(lines, "\n  ")
}

// printableLines returns the lines of s, without control characters.
func printableLines(s string) []string {
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	for i, l := range lines {
		lines[i] = strings.Map(printable, strings.ReplaceAll(l, "\t", "  "))
	}
	return lines
}

// Wrapped is like [Plain], but breaks the first line to fit a width, unless that is 0. Hints are not broken, so that
// their commands can be copied.
func Wrapped(s string, width int) string {
	if width == 0 {
		return Plain(s)
	}

	var b strings.Builder
	first, rest, _ := strings.Cut(Plain(s), "\n")
	format.Wrap(&b, first, "", "  ", width)
	return strings.TrimSuffix(b.String()+rest, "\n")
}

// maxLine limits the characters in a line of a message, which may quote a value of any length.
const maxLine = 2000

// shorten removes the middle of a line that is longer than maxLine.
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

// PlainFile is a file, usually a terminal, for multi-line documents that contain untrusted text. Writes
// replace all control characters except newline and tab.
type PlainFile struct{ *os.File }

func (f PlainFile) Write(p []byte) (int, error) {
	text := strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return printable(r)
	}, string(p))
	if _, err := f.File.WriteString(text); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteString implements [io.StringWriter].
func (f PlainFile) WriteString(s string) (int, error) { return f.Write([]byte(s)) }

// Seconds formats a duration in seconds for display.
func Seconds(s float64) string {
	if s < 60 {
		return fmt.Sprintf("%.1f s", s)
	}
	return time.Duration(s * float64(time.Second)).Round(time.Second).String()
}

// ShortPath returns path relative to the working directory if it is below that directory, and otherwise
// unchanged.
func ShortPath(path string) string {
	wd, err := os.Getwd()
	if err != nil {
		return path
	}
	rel, ok := disk.RelInside(wd, path)
	if !ok {
		return path
	}
	return "." + string(filepath.Separator) + rel
}

// Since formats the time from t to now in one unit, such as "5 min". It returns "?" if t is zero.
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
