// Package hint adds advice for the user to a message.
//
// A message says what failed and where. Its hint follows on a line of its own, and says what to type:
//
//	site das: sbatch rejected the job: Invalid account
//	hint: add --set das.account=NAME; your accounts there: physics, teach
//
// The hint is part of the message's text, so it is preserved when an error is stored in a report or sent to
// another process. A caller that adds context to an error must therefore put the error last.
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

// Add returns message followed by a hint. An empty hint adds nothing.
func Add(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + separator + hint
}

// Split separates a message from its hints. It is for output that has room for one line only, such as a
// cell of a table.
func Split(message string) (failure string, hints []string) {
	parts := strings.Split(message, separator)
	return parts[0], parts[1:]
}
