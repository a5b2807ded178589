package terminal

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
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

// flat returns text on one line, with single spaces.
func flat(text string) string { return strings.Join(strings.Fields(text), " ") }

// flatReason returns a reason in the form in which it is remembered.
func flatReason(reason string) string {
	failure, _ := hint.Split(reason)
	return flat(failure)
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
		short, ok := strings.CutSuffix(flat(failure), ": "+f.reason)
		if ok {
			return short + message[len(failure):]
		}
	}
	return message
}

// newHints returns a message without the hints that were printed before, and remembers the others.
func (r *repeats) newHints(message string) string {
	message, hints := hint.Split(message)
	for _, h := range hints {
		if !slices.Contains(r.hints, h) {
			r.hints = appendLimited(r.hints, h)
			message = hint.Add(message, h)
		}
	}
	return message
}

// unseen returns the part of a final error that was not printed before. Such an error has a summary,
// followed by the errors of sites or workers with their hints.
func (r *repeats) unseen(message string) string {
	parts := splitFailures(message)
	kept := []string{parts[0]}
	if short := r.brief(parts[0]); short != parts[0] {
		kept[0] = short + ": see the error above"
	}
	for _, part := range parts[1:] {
		if isHint(part) {
			part = strings.TrimPrefix(r.newHints("\n"+part), "\n")
		}
		if part != "" && !r.covers(part) {
			kept = append(kept, part)
		}
	}
	return strings.Join(kept, "\n")
}

// isHint reports whether a line of a message is a hint.
func isHint(line string) bool {
	_, hints := hint.Split("\n" + line)
	return len(hints) > 0
}

// splitFailures splits a final error into its summary, the errors of sites, and hints. The summary and each
// error may have several lines.
func splitFailures(message string) []string {
	var parts []string
	for line := range strings.SplitSeq(strings.TrimRight(message, "\n"), "\n") {
		last := len(parts) - 1
		if last < 0 || isHint(line) || isHint(parts[last]) || strings.HasPrefix(line, "site ") {
			parts = append(parts, line)
		} else {
			parts[last] += "\n" + line
		}
	}
	return parts
}

// covers reports whether the whole text of a site's error was printed before, for the same site.
func (r *repeats) covers(message string) bool {
	return slices.ContainsFunc(r.failures, func(f siteFailure) bool {
		text := gat.TrimSite(f.site, message)
		return text != message && strings.Contains(" "+f.reason+" ", " "+flat(text)+" ")
	})
}
