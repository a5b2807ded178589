package tool

import (
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	userInURL  = lazyregexp.New(`(\b\w+://)[^\s/"']+@`)
	tokenInURL = lazyregexp.New(`(\bhttps?://[^\s"',]*?)/t/[\w*<>.~=%+-]+`) // the form of conda's channels
	// wrappedURL matches a line break after a slash or hyphen. pixi breaks URLs there, which could hide a token.
	wrappedURL = lazyregexp.New(`(\S[/-])\n\s*`)
	decoration = lazyregexp.New(`[─│└├╰╭┬·▶×]+| =\* \*|\b(critical|error|warning) +libmamba\b|^Error:|(?s:Stacktrace:.*)`)
)

// Redact removes the user, password and token from every URL in text.
func Redact(text string) string {
	return tokenInURL.ReplaceAllString(userInURL.ReplaceAllString(text, "$1"), "$1")
}

// OneLine returns the message of a tool as one short line, without decoration and logins.
func OneLine(text string) string {
	text = wrappedURL.ReplaceAllString(decoration.ReplaceAllString(text, ""), "$1")
	text = strings.Join(strings.Fields(text), " ")
	text = strings.TrimSuffix(Redact(text), ".")

	const maxLength = 600
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "..."
	}
	return text
}

// Share returns one of the user's settings in the form that the runner's tools may get. A confined tool gets no logins.
func (r Runner) Share(setting string) string {
	if r.Confines() {
		return Redact(setting)
	}
	return setting
}
