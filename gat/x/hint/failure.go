package hint

import (
	"slices"
	"strings"
)

// A Failure is an error as data. Unlike an error, it can be stored or sent to another process without
// losing its parts.
type Failure struct {
	Site  string   `json:"site,omitempty"`  // the site at which it happened, if any
	Code  string   `json:"code,omitempty"`  // identifies the cause for programs, if it has a code
	Text  string   `json:"text"`            // the message for people, without the site and the hints
	Hints []string `json:"hints,omitempty"` // advice for the user
}

// Heading returns the printed form of f without its hints.
func (f Failure) Heading() string { return SiteLabel(f.Site) + f.Text }

// SiteLabel returns the prefix of a printed message about a site, or "" if site is empty.
func SiteLabel(site string) string {
	if site == "" {
		return ""
	}
	return "site " + site + ": "
}

// Failures holds the parts of one error. There are several if errors were joined. The methods never modify
// the list.
type Failures []Failure

// A Describer is an error that has a site, a code or a hint. Its message must equal the
// [Failures.String] of its failures.
type Describer interface {
	error
	Failures() Failures
}

// Of returns the parts of err, or nil if err is nil. Their [Failures.String] is err's message.
func Of(err error) Failures {
	var causes []error
	switch e := err.(type) { //nolint:errorlint // this function walks the tree itself
	case nil:
		return nil
	case Describer:
		return e.Failures()
	case interface{ Unwrap() error }:
		causes = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		causes = e.Unwrap()
	}

	var inner Failures
	for _, cause := range causes {
		inner = append(inner, Of(cause)...)
	}
	message := err.Error()
	if len(inner) == 0 {
		return fromText(message)
	}

	// Most wrappers only put some context before their causes.
	if context, ok := strings.CutSuffix(message, inner.String()); ok {
		return inner.After(context)
	}
	if rest, ok := strings.CutPrefix(message, inner[0].Heading()); ok {
		return fromText(inner[0].Text + rest).At(inner[0].Site)
	}
	return fromText(message)
}

// fromText describes a message that exists only as text, such as one from a pilot.
func fromText(message string) Failures {
	text, hints := Split(message)
	return Failures{{Text: text, Hints: hints}}
}

// After returns the failures with context before the first one, whose site becomes a part of its text.
func (fs Failures) After(context string) Failures {
	if context == "" || len(fs) == 0 {
		return fs
	}
	fs = slices.Clone(fs)
	fs[0].Text = context + fs[0].Heading()
	fs[0].Site = ""
	return fs
}

// At returns the failures as those of a site. The lines up to the first hint or the next site become one
// failure.
func (fs Failures) At(site string) Failures {
	if site == "" || len(fs) == 0 {
		return fs
	}
	first := fs[0]
	rest := fs[1:]
	first.Text = first.Heading()
	first.Site = site
	for len(rest) > 0 && len(first.Hints) == 0 && rest[0].Site == "" {
		first.Text += "\n" + rest[0].Text
		first.Hints = rest[0].Hints
		rest = rest[1:]
	}
	return append(Failures{first}, rest...)
}

// WithHint returns the failures with one more hint at the end. An empty hint adds nothing.
func (fs Failures) WithHint(hint string) Failures {
	if hint == "" || len(fs) == 0 {
		return fs
	}
	fs = slices.Clone(fs)
	last := &fs[len(fs)-1]
	last.Hints = append(slices.Clip(last.Hints), hint)
	return fs
}

// Text returns the printed form of the failures without their hints.
func (fs Failures) Text() string {
	lines := make([]string, len(fs))
	for i, f := range fs {
		lines[i] = f.Heading()
	}
	return strings.Join(lines, "\n")
}

// Hints returns the hints of all failures.
func (fs Failures) Hints() []string {
	var hints []string
	for _, f := range fs {
		hints = append(hints, f.Hints...)
	}
	return hints
}

// String returns the printed form of the failures. Each is followed by its hints.
func (fs Failures) String() string {
	lines := make([]string, len(fs))
	for i, f := range fs {
		lines[i] = strings.Join(append([]string{f.Heading()}, f.Hints...), separator)
	}
	return strings.Join(lines, "\n")
}

// Err is the inverse of [Of]. It returns nil if there are no failures.
func (fs Failures) Err() error {
	if len(fs) == 0 {
		return nil
	}
	return &restored{fs}
}

// restored is an error of which only the parts remain.
type restored struct{ failures Failures }

func (r *restored) Error() string      { return r.failures.String() }
func (r *restored) Failures() Failures { return r.failures }
