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

// flatReason returns a reason in the form in which it is remembered.
func flatReason(reason string) string {
	failure, _ := hint.Split(reason)
	return format.Flat(failure)
}

func appendLimited[T any](list []T, item T) []T {
	return append(list[max(0, len(list)+1-maxRemembered):], item)
}

// remember records that a reason is printed for a site. It reports whether the previous reason, at any
// site, was the same.
func (r *repeats) remember(site, reason string) bool {
	f := siteFailure{site, flatReason(reason)}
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
	return slices.Contains(r.failures, siteFailure{site, flatReason(reason)})
}

// brief removes the reason from the end of a message if that reason was printed before.
func (r *repeats) brief(message string) string {
	failure, _ := hint.Split(message)
	for _, f := range r.failures {
		short, ok := strings.CutSuffix(format.Flat(failure), ": "+f.reason)
		if ok {
			return short + message[len(failure):]
		}
	}
	return message
}

// newHints returns a message without the hints that were printed before, and remembers the others.
func (r *repeats) newHints(message string) string { return r.addNewHints(hint.Split(message)) }

// addNewHints returns text with those hints that were not printed before, and remembers them.
func (r *repeats) addNewHints(text string, hints []string) string {
	for _, h := range hints {
		if !slices.Contains(r.hints, h) {
			r.hints = appendLimited(r.hints, h)
			text = hint.Add(text, h)
		}
	}
	return text
}

// unseen returns the part of a final error that was not printed before. Such an error has a summary,
// followed by the failures of sites or workers.
func (r *repeats) unseen(failures hint.Failures) string {
	var text string
	for i, f := range failures {
		switch {
		case i == 0:
			text = f.Heading()
			if short := r.brief(text); short != text {
				text = short + ": see the error above"
			}
		case !r.covers(f):
			text += "\n" + f.Heading()
		}
		text = r.addNewHints(text, f.Hints)
	}
	return strings.TrimRight(text, "\n")
}

// covers reports whether the whole text of a site's failure was printed before, for the same site.
func (r *repeats) covers(f hint.Failure) bool {
	words := " " + format.Flat(f.Text) + " "
	return f.Site != "" && slices.ContainsFunc(r.failures, func(printed siteFailure) bool {
		return printed.site == f.Site && strings.Contains(" "+printed.reason+" ", words)
	})
}
