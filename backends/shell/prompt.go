package shell

import (
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

const (
	maxLine  = 200 // characters of a line that is shown
	maxLines = 48  // lines of a text
)

// Lines splits text from a server into lines that are safe to display. It drops empty lines, truncates
// lines to 200 characters, and replaces characters that could move the cursor or change the direction of
// writing. It stops as soon as it has more than 48 lines.
func Lines(text string) []string {
	var list []string
	for l := range strings.Lines(text) {
		l = strings.TrimSpace(strings.Map(shown, strings.ToValidUTF8(l, "?")))
		if l == "" {
			continue
		}
		if r := []rune(l); len(r) > maxLine {
			l = string(r[:maxLine]) + "..."
		}
		list = append(list, l)
		if len(list) > maxLines {
			break
		}
	}
	return list
}

func shown(r rune) rune {
	switch {
	case unicode.IsSpace(r):
		return ' '
	case unicode.IsPrint(r):
		return r
	}
	return '?'
}

// HintExpired is the hint for an error when [Expired] is true.
const HintExpired = "log in with ssh in a terminal and choose a new password"

// renewal matches messages that demand a new password. It covers PAM's modules, directory services, and
// one-time code systems, whose PIN counts as a password. It does not match "will expire", which is only a
// warning, or a request for a new code.
var renewal = lazyregexp.New(`(?i)\b(new|retype|re-enter)\s+(\S+\s+){0,2}(password|passphrase|pin)\b` +
	`|\b(must|required to|need to|have to)\s+(\S+\s+){0,2}(change|reset|renew)\s+(\S+\s+){0,2}(password|passphrase|pin)\b` +
	`|\b(password|passphrase|pin)\s+(has\s+|is\s+)?expired\b|\bexpired\s+(password|passphrase|pin)\b` +
	`|\b(password|passphrase|pin)\s+change\s+(is\s+)?required\b`)

// Expired reports whether any of a server's messages demands a new password.
func Expired(texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool {
		return renewal.MatchString(strings.Join(Lines(text), " "))
	})
}
