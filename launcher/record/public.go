package record

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// hidden replaces a text that may be a secret.
const hidden = "..."

// These match the parts of a URL that may be secret, and capture the text before them. They do not match the URLs of
// sites, whose users are accounts and whose queries are options.
var (
	urlLogin    = lazyregexp.New(`(?i)((?:http|ftp)s?://)[^\s/?#"']+@`)
	urlPassword = lazyregexp.New(`(://)[^\s/?#"':]*:[^\s/?#"']+@`)
	urlQuery    = lazyregexp.New(`(?i)((?:(?:http|ftp|dav|abfs|wasb|ws)s?|s3|gs|az|root)://(?:[^\s?#"']|` + innerQuotes + `)*)\?(?:[^\s#"']|` + innerQuotes + `)+`)
)

// innerQuotes matches quotes that do not end a URL, such as those after UTF-8 in the name of a download.
const innerQuotes = `["']+[\w%&=+~/\\-]`

// PublicText removes the logins and queries of the URLs in a text.
func PublicText(text string) string {
	mayHaveSecret := strings.Contains(text, "://") && strings.ContainsAny(text, "@?")
	if !mayHaveSecret {
		return text
	}
	return urlQuery.ReplaceAllString(WithoutLogins(text), "$1?"+hidden)
}

// WithoutLogins removes the logins of the URLs in a text.
func WithoutLogins(text string) string {
	return urlPassword.ReplaceAllString(urlLogin.ReplaceAllString(text, "$1"), "$1")
}

var jsonString = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// PublicJSON applies [PublicText] to each string of a JSON document from package json. Any field of a report may quote
// a URL that the user gave or a task printed.
func PublicJSON(document []byte) []byte {
	if !bytes.Contains(document, []byte("://")) {
		return document
	}
	return []byte(jsonString.ReplaceAllStringFunc(string(document), func(literal string) string {
		var text string
		if !strings.Contains(literal, "://") || json.Unmarshal([]byte(literal), &text) != nil {
			return literal
		}
		public, _ := json.Marshal(PublicText(text)) // a string can always be encoded
		return string(public)
	}))
}

// PublicError returns an error that wraps err, and whose message has passed through [PublicText].
func PublicError(err error) error {
	if err == nil || PublicText(err.Error()) == err.Error() {
		return err
	}
	return publicError{err}
}

type publicError struct{ err error }

func (e publicError) Error() string { return PublicText(e.err.Error()) }
func (e publicError) Unwrap() error { return e.err }

// Failures implements [hint.Describer].
func (e publicError) Failures() hint.Failures { return PublicFailures(hint.Of(e.err)) }

// PublicFailures applies [PublicText] to failures and their hints.
func PublicFailures(failures hint.Failures) (public hint.Failures) {
	for _, f := range failures {
		f.Text = PublicText(f.Text)
		f.Hints = publicTexts(f.Hints)
		public = append(public, f)
	}
	return public
}

func publicWarning(w Warned) Warned {
	w.Text = PublicText(w.Text)
	w.Detail = PublicText(w.Detail)
	w.Hints = publicTexts(w.Hints)
	return w
}

func publicTexts(texts []string) (public []string) {
	for _, text := range texts {
		public = append(public, PublicText(text))
	}
	return public
}
