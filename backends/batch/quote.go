package batch

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// Quote is like [shellquote.Word] for a job script. It replaces line breaks with the variables
// gat_nl and gat_cr, which every job script sets. Some schedulers read every line that starts with
// their directive prefix, even inside quotes, and some reject carriage returns.
func Quote(s string) string {
	word := strings.ReplaceAll(shellquote.Word(s), "\n", `'"$gat_nl"'`)
	return strings.ReplaceAll(word, "\r", `'"$gat_cr"'`)
}

// quoteAll quotes each element of list and joins them with spaces.
func quoteAll(list []string) string {
	args := make([]string, len(list))
	for i, s := range list {
		args[i] = Quote(s)
	}
	return strings.Join(args, " ")
}

// SplitArgs splits text as sh splits a line into words: at blanks, with single and
// double quotes and backslashes. Nothing is expanded.
func SplitArgs(text string) ([]string, error) {
	var args []string
	var w strings.Builder
	inside := false // a word is in progress
	for i := 0; i < len(text); i++ {
		switch c := text[i]; c {
		case ' ', '\t':
			if inside {
				args = append(args, w.String())
				w.Reset()
				inside = false
			}
		case '\'', '"':
			inside = true
			for i++; ; i++ {
				if i >= len(text) {
					return nil, fmt.Errorf("%q has an unclosed quote", text)
				}
				if text[i] == c {
					break
				}
				isEscape := c == '"' && text[i] == '\\'
				if isEscape && i+1 < len(text) && strings.IndexByte("\"\\$`", text[i+1]) >= 0 {
					i++
				}
				w.WriteByte(text[i])
			}
		case '\\':
			i++
			if i >= len(text) {
				return nil, fmt.Errorf("%q ends with a backslash", text)
			}
			inside = true
			w.WriteByte(text[i])
		default:
			inside = true
			w.WriteByte(c)
		}
	}

	if inside {
		args = append(args, w.String())
	}
	return args, nil
}

// Native splits the user's native scheduler flags into arguments.
func Native(flags []string) ([]string, error) {
	var all []string
	for _, f := range flags {
		args, err := SplitArgs(f)
		if err != nil {
			return nil, fmt.Errorf("native flag %w", err)
		}
		all = append(all, args...)
	}
	return all, nil
}
