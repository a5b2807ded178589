// Package shellquote writes strings as words of a POSIX shell.
//
// The words are not safe for csh, which expands "!" and rejects a newline inside quotes. A login
// shell may be csh, so send it a fixed command that starts sh, as backends/shell does.
package shellquote

import "strings"

// special are the characters that a shell interprets in an argument.
const special = " \t\n\"'\\$`&|;<>()*?[]{}~#!"

// Word returns s in single quotes. The shell reads the result as one word with the value s,
// provided that s has no NUL byte.
func Word(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Join applies [Word] to each argument and joins the results with spaces.
func Join(args []string) string { return join(args, Word) }

// Readable is like [Word], but omits the quotes if an argument does not need them. It is for text that
// people read. In scripts use Word, whose result is never taken for a keyword or an assignment.
func Readable(s string) string {
	if s == "" || strings.ContainsAny(s, special) {
		return Word(s)
	}
	return s
}

// JoinReadable applies [Readable] to each argument and joins the results with spaces.
func JoinReadable(args []string) string { return join(args, Readable) }

func join(args []string, quote func(string) string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = quote(arg)
	}
	return strings.Join(words, " ")
}
