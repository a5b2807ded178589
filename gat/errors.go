package gat

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Class classifies an error by how a caller can react to it.
type Class int

// The classes of errors.
const (
	Permanent Class = iota // a retry gives the same error
	Transient              // a later retry may succeed
	Denied                 // access is refused: credentials, host key or policy
	NotFound               // the named object does not exist
	Invalid                // the caller's input is wrong, so no other URL will help
)

func (c Class) String() string {
	switch c {
	case Permanent:
		return "permanent"
	case Transient:
		return "transient"
	case Denied:
		return "denied"
	case NotFound:
		return "not found"
	case Invalid:
		return "invalid"
	}
	return "unclassified"
}

// ErrForwarding matches the errors returned when a site's login host refuses to forward connections, as in
// [Inward.Inner].
var ErrForwarding = errors.New("the host forbids forwarding")

// Error is an error of one operation at one site.
type Error struct {
	Class Class
	Op    Op     // one of the Op constants, or another verb phrase
	Site  string // filled in by [Site] when a backend leaves it empty
	URL   string // the URL that was tried, without its password
	Hint  string // a phrase that suggests a fix to the user; may be empty
	Key   string // the key of the site's configuration that the user should change; may be empty
	Err   error
}

func (e *Error) Error() string {
	return hint.Add(fmt.Sprintf("%s%s: %v", hint.SiteLabel(e.Site), e.operation(), e.Err), e.Advice())
}

// The parts of an error, for programs that display it.
type (
	// A Failure is a message with its site, code and hints.
	Failure = hint.Failure
	// Failures has one element for each error that was joined.
	Failures = hint.Failures
)

// Failures implements [hint.Describer].
func (e *Error) Failures() Failures {
	cause := hint.Of(e.Err)
	if cause == nil {
		cause = hint.Failures{{Text: fmt.Sprint(e.Err)}}
	}
	return cause.After(e.operation() + ": ").At(e.Site).WithHint(e.Advice())
}

// operation returns the Op and the URL as one phrase.
func (e *Error) operation() string {
	if e.URL == "" {
		return string(e.Op)
	}
	// Omit the colon that ends a URL such as "local:", because another colon follows.
	return string(e.Op) + " " + strings.TrimSuffix(e.URL, ":")
}

// Advice returns the Hint and the Key as one phrase, or "" if the error has neither.
func (e *Error) Advice() string {
	if e.Key == "" {
		return e.Hint
	}
	flag := e.Key + "=VALUE"
	if e.Site != "" {
		flag = strings.TrimSuffix(e.Site, headSuffix) + "." + flag
	}
	return e.WithKeyHint("use --set " + flag).Hint
}

// WithKeyHint returns a copy of e in which a hint takes the place of the Key. It is for callers that
// know where the key is set.
func (e *Error) WithKeyHint(advice string) *Error {
	c := *e
	c.Key = ""
	if c.Hint != "" {
		c.Hint += ": "
	}
	c.Hint += advice
	return &c
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// ClassOf returns the class of the outermost [Error] in err's tree; errors
// without one are Permanent.
func ClassOf(err error) Class {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Class
	}
	return Permanent
}

// KeyOf returns the first Key of an [Error] in err's tree, or "" if there is none.
func KeyOf(err error) string {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return ""
	}
	if e.Key != "" {
		return e.Key
	}
	return KeyOf(e.Err)
}

// siteError is an error at a site that belongs to no single operation.
type siteError struct {
	site string
	err  error
}

func (e *siteError) Error() string { return hint.SiteLabel(e.site) + e.err.Error() }
func (e *siteError) Unwrap() error { return e.err }

func (e *siteError) Failures() hint.Failures { return hint.Of(e.err).At(e.site) }

// SiteErrorf is like [fmt.Errorf], but the message begins with the name of a site.
func SiteErrorf(site, format string, args ...any) error {
	return &siteError{site, fmt.Errorf(format, args...)}
}

// AtSite returns err with the name of a site before its message. It returns err itself if an
// error in its tree already names that site.
func AtSite(site string, err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Site == site {
		return err
	}
	if e, ok := errors.AsType[*siteError](err); ok && e.site == site {
		return err
	}
	return &siteError{site, err}
}

// WithoutSite is the inverse of [AtSite]. It is for output that already shows the site's name, such as an
// event or a row of a table. If it removes the name, the result no longer wraps any error.
func WithoutSite(site string, err error) error {
	failures := slices.Clone(hint.Of(err))
	if len(failures) == 0 || failures[0].Site != site {
		return err
	}
	failures[0].Site = ""
	return failures.Err()
}
