// Package hint adds advice for the user to a message.
//
// A message says what failed and where. Its hint follows on a line of its own, and says what to type:
//
//	site das: sbatch rejected the job: Invalid account
//	hint: add --set das.account=NAME; your accounts there: physics, teach
//
// An error keeps its site, its code and its hints as fields, and only its Error method joins them. [Of] returns
// those fields, also through wrappers, in a form that can be sent to another process. A caller that adds
// context to an error must put the error last, so that the hints remain at the end.
//
// Warnings, notes and the messages of pilots are plain text. [Add] and [Split] are for those.
package hint

import (
	"fmt"
	"strings"
)

// separator precedes each hint in a message.
const separator = "\nhint: "

// Errorf returns err with a hint, which is formatted as by [fmt.Sprintf]. It returns nil if err is nil.
func Errorf(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &hinted{err, fmt.Sprintf(format, args...)}
}

type hinted struct {
	err  error
	hint string
}

func (h *hinted) Error() string { return Add(h.err.Error(), h.hint) }
func (h *hinted) Unwrap() error { return h.err }

func (h *hinted) Failures() Failures { return Of(h.err).WithHint(h.hint) }

// Add returns message followed by a hint. An empty hint adds nothing.
func Add(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + separator + hint
}

// Split is the inverse of [Add]. For an error, use [Of].
func Split(message string) (failure string, hints []string) {
	parts := strings.Split(message, separator)
	if len(parts) == 1 {
		return message, nil
	}
	return parts[0], parts[1:]
}
