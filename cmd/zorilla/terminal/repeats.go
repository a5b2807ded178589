package terminal

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
)

// maxRemembered limits the reasons and the hints that a [repeats] remembers.
const maxRemembered = 100

// repeats remembers the reasons and hints that were printed, so that each failure is printed once. One
// failure can arrive in several events, and again in the run's final error.
type repeats struct {
	reasons []string // without hints, and on one line; oldest first
	hints   []string
}

// flat returns text on one line, with single spaces.
func flat(text string) string { return strings.Join(strings.Fields(text), " ") }

// flatReason returns a reason in the form in which it is remembered.
func flatReason(reason string) string {
	failure, _ := hint.Split(reason)
	return flat(failure)
}

func appendLimited(list []string, s string) []string {
	return append(list[max(0, len(list)+1-maxRemembered):], s)
}

// remember records that a reason is printed. It reports whether the previous reason was the same.
func (r *repeats) remember(reason string) bool {
	reason = flatReason(reason)
	if reason == "" {
		return false
	}
	if n := len(r.reasons); n > 0 && r.reasons[n-1] == reason {
		return true
	}
	r.reasons = appendLimited(r.reasons, reason)
	return false
}

// known reports whether a reason was printed before.
func (r *repeats) known(reason string) bool { return slices.Contains(r.reasons, flatReason(reason)) }

// brief removes the reason from the end of a message if that reason was printed before.
func (r *repeats) brief(message string) string {
	failure, _ := hint.Split(message)
	for _, reason := range r.reasons {
		short, ok := strings.CutSuffix(flat(failure), ": "+reason)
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

// unseen returns the part of a final error that was not printed before. Such an error has a summary in its
// first line, followed by the errors of sites or workers with their hints.
func (r *repeats) unseen(message string) string {
	lines := strings.Split(strings.TrimRight(message, "\n"), "\n")
	kept := []string{lines[0]}
	if short := r.brief(lines[0]); short != lines[0] {
		kept[0] = short + ": see the error above"
	}
	for _, line := range lines[1:] {
		_, hints := hint.Split("\n" + line)
		if len(hints) > 0 && slices.Contains(r.hints, hints[0]) || r.covers(line) {
			continue
		}
		r.hints = append(r.hints, hints...)
		kept = append(kept, line)
	}
	return strings.Join(kept, "\n")
}

// minDetail is the length in bytes from which the end of a line is specific enough to identify a failure.
const minDetail = 30

// covers reports whether a line of a final error only repeats a reason, or a part of a reason that has
// several lines. The line may begin with its own context, such as the site that it is about.
func (r *repeats) covers(line string) bool {
	line = flat(line)
	return slices.ContainsFunc(r.reasons, func(reason string) bool {
		if strings.Contains(reason, line) {
			return true
		}
		for _, detail, ok := strings.Cut(line, ": "); ok; _, detail, ok = strings.Cut(detail, ": ") {
			if strings.HasPrefix(reason, detail) || len(detail) >= minDetail && strings.Contains(reason, detail) {
				return true
			}
		}
		return false
	})
}
