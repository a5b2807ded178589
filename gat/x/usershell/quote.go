package usershell

import (
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// powerShellQuotes are the characters that PowerShell accepts as a single quote.
const powerShellQuotes = "'‘’‚‛"

// quotePowerShell quotes an argument for PowerShell. Version 5.1 drops an empty argument, and the double quotes in
// an argument, when it starts a program. No spelling of these works in both that version and version 7.
func quotePowerShell(arg string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(`_-+=%./\:@`, r)
	}
	// PowerShell reads -Dkey.name as a parameter and a value, and @name as a variable.
	isParameter := strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--") && strings.ContainsAny(arg, ".:")
	if arg == "" || arg[0] == '@' || isParameter || strings.ContainsFunc(arg, isSpecial) {
		return powerShellString(arg)
	}
	return arg
}

// powerShellString returns text as a string in which PowerShell expands nothing.
func powerShellString(text string) string {
	for _, quote := range strings.Split(powerShellQuotes, "") {
		text = strings.ReplaceAll(text, quote, quote+quote)
	}
	return "'" + text + "'"
}

var (
	// beforeQuote matches the backslashes that would escape a double quote in or after an argument.
	beforeQuote = lazyregexp.New(`(\\*)("|$)`)
	// cmdSpecial matches the characters that cmd.exe interprets.
	cmdSpecial = lazyregexp.New(`["%^&|<>()]`)
)

// quoteCmd quotes an argument for cmd.exe. The line is parsed twice: by cmd.exe, and then by the program, which
// follows the rules of CommandLineToArgvW.
func quoteCmd(arg string) string {
	if arg != "" && !strings.ContainsAny(arg, " \t\n") && !cmdSpecial.MatchString(arg) {
		return arg
	}
	doubled := beforeQuote.ReplaceAllString(arg, "$1$1$2")
	word := `"` + strings.ReplaceAll(doubled, `"`, `\"`) + `"`

	// Quotes do not protect these characters from cmd.exe, but a caret outside quotes does.
	if strings.ContainsAny(arg, "\"%\n") {
		return strings.ReplaceAll(cmdSpecial.ReplaceAllString(word, "^$0"), "\n", "^\n\n")
	}
	return word
}

// quotedWord matches a word in double quotes, or a word in single quotes with the space before it. An
// apostrophe in a sentence follows a letter, so it does not begin a match.
var quotedWord = lazyregexp.New(`"[^"]*"| '[^']*'`)

// Requote returns a hint in which the arguments in single quotes are quoted for s.
func (s Shell) Requote(hint string) string {
	if s != Cmd {
		return hint
	}
	return quotedWord.ReplaceAllStringFunc(hint, func(match string) string {
		if match[0] == '"' {
			return match
		}
		return " " + s.Quote(match[len(" '"):len(match)-1])
	})
}
