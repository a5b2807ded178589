package disk

import (
	"errors"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
)

// ErrMounted means that a file system is mounted inside a directory that was to be removed, and could not
// be unmounted. The mounted file system was not touched.
var ErrMounted = errors.New("a file system is mounted there and cannot be unmounted")

// maxListed is the maximum number of paths that a [Leftover] lists.
const maxListed = 8

// A Leftover is an error that lists the paths that could not be removed.
type Leftover struct {
	Errs []error // each names a path and a reason; at most 8
	More int     // number of further paths that could not be removed
}

func (l *Leftover) Error() string {
	var texts []string
	for _, err := range l.Errs {
		texts = append(texts, err.Error())
	}
	return shortlist.JoinClauses(texts, len(texts)+l.More)
}

// Unwrap returns l.Errs, for [errors.Is].
func (l *Leftover) Unwrap() []error { return l.Errs }

func (l *Leftover) add(err error) {
	if len(l.Errs) == maxListed {
		l.More++
		return
	}
	l.Errs = append(l.Errs, err)
}

func (l *Leftover) err() error {
	if len(l.Errs) == 0 {
		return nil
	}
	return l
}
