package host

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// SurveyScript prints a digit for each of its arguments: 2 if the path exists, 1 if only its parent
// directory exists, so that it can be an output file, and 0 otherwise.
const SurveyScript = `for p; do
	if [ -e "$p" ]; then printf 2; elif [ -d "${p%/*}" ]; then printf 1; else printf 0; fi
done
`

// Digits that [SurveyScript] prints.
const (
	hasDirectory = '1'
	hasPath      = '2'
)

// SurveyTimeout is how long a host that lacks one of the command's paths waits to learn whether another
// host has it.
const SurveyTimeout = 2 * time.Minute

// ErrSkipped is the error for a host that a [Survey] excludes. Other hosts run the job, so the user need not act.
var ErrSkipped = errors.New("the host lacks a path of the command")

// A Survey finds the hosts that have the paths which a command names and this machine lacks.
//
// An argument such as /gpfs/genomes/hg38.fa or /api/v1 may or may not name a file. Each host is therefore
// checked after the login, before anything starts there. A host is excluded if another host has all of its
// paths and more. A path that exists on no host excludes none.
//
// A Survey is safe for concurrent use. A nil Survey checks no paths.
type Survey struct {
	paths []string

	mu      sync.Mutex
	awaited map[string]int // number of hosts that have not yet reported their paths, by site
	answers []answer
	changed chan struct{} // closed at the next change
}

type answer struct{ host, digits string }

// NewSurvey starts a survey of paths. The map hosts gives the number of hosts to wait for at each site.
func NewSurvey(paths []string, hosts map[string]int) *Survey {
	s := &Survey{paths: paths, awaited: make(map[string]int), changed: make(chan struct{})}
	maps.Copy(s.awaited, hosts)
	return s
}

// Paths returns the arguments for [SurveyScript].
func (s *Survey) Paths() []string {
	if s == nil {
		return nil
	}
	return s.paths
}

// Done records that no more hosts of a site will report which paths they have.
func (s *Survey) Done(site string) {
	s.change(func() { delete(s.awaited, site) })
}

// skip records that one host of a site will not report which paths it has.
func (s *Survey) skip(site string) {
	s.change(func() { s.awaited[site]-- })
}

func (s *Survey) change(f func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	maps.DeleteFunc(s.awaited, func(_ string, n int) bool { return n <= 0 })
	close(s.changed)
	s.changed = make(chan struct{})
}

// Answer records the output of [SurveyScript] on a host, and returns an error if the host is excluded.
// Unless the host has all paths, Answer waits up to [SurveyTimeout] for the other hosts.
func (s *Survey) Answer(ctx context.Context, site, host, digits string) error {
	if len(digits) != len(s.paths) || strings.Trim(digits, "012") != "" {
		s.skip(site)
		return nil // accept the host despite the invalid output; its workers will report any missing files
	}

	s.change(func() {
		s.awaited[site]--
		s.answers = append(s.answers, answer{host, digits})
	})
	if strings.Trim(digits, string(hasPath)) == "" {
		return nil
	}

	late := timing.After(ctx, SurveyTimeout)
	for {
		s.mu.Lock()
		err := s.lacks(digits)
		all := len(s.awaited) == 0
		changed := s.changed
		s.mu.Unlock()
		if err != nil || all {
			return err
		}
		select {
		case <-changed:
		case <-late:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lacks returns an error if another host has all the paths that a host has, and at least one more. The
// argument digits is that host's output of [SurveyScript]. The error names a missing path.
func (s *Survey) lacks(digits string) error {
	for _, other := range s.answers {
		more := -1
		less := false
		for i := range len(digits) {
			if other.digits[i] > digits[i] && more < 0 {
				more = i
			}
			less = less || other.digits[i] < digits[i]
		}
		if more < 0 || less {
			continue
		}

		missing := s.paths[more]
		if other.digits[more] == hasDirectory {
			missing = path.Dir(missing)
		}
		return fmt.Errorf("%w: %s, which %s has", ErrSkipped, missing, other.host)
	}
	return nil
}
