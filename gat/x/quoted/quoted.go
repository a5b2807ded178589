// Package quoted puts text that may be a path of this machine in quotes, for messages.
package quoted

import (
	"path/filepath"
	"strconv"
	"strings"
)

// Path is like [strconv.Quote], but on Windows it does not double the backslashes. Use it in place of %q for a
// local path, and for an argument that the user typed.
func Path(text string) string { return path(text, filepath.Separator) }

func path(text string, separator rune) string {
	if separator != '\\' {
		return strconv.Quote(text)
	}
	return strings.ReplaceAll(strconv.Quote(text), `\\`, `\`)
}
