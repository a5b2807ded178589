package terminal

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// maxRemembered limits the reasons and the hints that a [repeats] remembers.
const maxRemembered = 100

// repeats remembers the reasons and hints that were printed, so that each failure is printed once. One
// failure can arrive in several events, and again in the run's final error.
type repeats struct {
	failures []siteFailure // oldest first
	hints    []string
}

// A siteFailure is a reason that was printed for a site.
type siteFailure struct {
	site   string // empty if the reason is not about one site
	reason string // without hints, and on one line
}

// leadingText returns the text of failures up to their first hint. That is the reason by which they are
// remembered.
func leadingText(failures hint.Failures) string {
	if i := slices.IndexFunc(failures, func(f hint.Failure) bool { return len(f.Hints) > 0 }); i >= 0 {
		failures = failures[:i+1]
	}
	return failures.Text()
}

func appendLimited[T any](list []T, item T) []T {
	return append(list[max(0, len(list)+1-maxRemembered):], item)
}

// remember records that a reason is printed for a site. It reports whether the previous reason, at any
// site, was the same.
func (r *repeats) remember(site, reason string) bool {
	f := siteFailure{site, format.Flat(reason)}
	if f.reason == "" {
		return false
	}
	var previous siteFailure
	if n := len(r.failures); n > 0 {
		previous = r.failures[n-1]
	}
	if f != previous {
		r.failures = appendLimited(r.failures, f)
	}
	return f.reason == previous.reason
}

// known reports whether a reason was printed before for a site.
func (r *repeats) known(site, reason string) bool {
	return slices.Contains(r.failures, siteFailure{site, format.Flat(reason)})
}

// brief removes the reason from the end of a message if that reason was printed before.
func (r *repeats) brief(message string) string {
	for _, f := range r.failures {
		short, ok := strings.CutSuffix(format.Flat(message), ": "+f.reason)
		if ok {
			return short
		}
	}
	return message
}

// because is like [format.Because], and adds the hints that were not printed before.
func (r *repeats) because(reason string, hints []string) string {
	return r.addNewHints(format.Because(reason), hints...)
}

// addNewHints returns text with those hints that were not printed before, and remembers them.
func (r *repeats) addNewHints(text string, hints ...string) string {
	for _, h := range hints {
		if !slices.Contains(r.hints, h) {
			r.hints = appendLimited(r.hints, h)
			text = hint.Add(text, h)
		}
	}
	return text
}

// withNewHints returns the printed form of failures, without the hints that were printed before.
func (r *repeats) withNewHints(failures hint.Failures) string {
	lines := make([]string, len(failures))
	for i, f := range failures {
		lines[i] = r.addNewHints(f.Heading(), f.Hints...)
	}
	return strings.Join(lines, "\n")
}

// covers reports whether the whole text of a site's failure was printed before, for the same site, and its hints too.
func (r *repeats) covers(f hint.Failure) bool {
	if slices.ContainsFunc(f.Hints, func(h string) bool { return !slices.Contains(r.hints, h) }) {
		return false
	}

	words := " " + format.Flat(f.Text) + " "
	return f.Site != "" && slices.ContainsFunc(r.failures, func(printed siteFailure) bool {
		return printed.site == f.Site && strings.Contains(" "+printed.reason+" ", words)
	})
}
