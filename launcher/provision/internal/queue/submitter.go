package queue

import (
	"errors"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// submitBackoff delays the next submission after a refusal.
var submitBackoff = backoff.Policy{First: 2 * time.Second, Max: time.Minute}

// A submitter paces the submissions of one size of pilot.
type submitter struct {
	lastBatch   int       // number of pilots in the last submission
	maxBatch    int       // maximum number of pilots in the next submission; 0 means no limit
	pausedUntil time.Time // earliest time of the next submission
	refused     int       // number of consecutive refused submissions
	atJobLimit  bool      // the last submission was refused because of a limit on jobs
}

// begin returns how many of n pilots the next submission has.
func (s *submitter) begin(n int) int {
	if s.maxBatch > 0 {
		n = min(n, s.maxBatch)
	}
	s.lastBatch = n
	return n
}

// accept records that the scheduler has accepted jobs.
func (s *submitter) accept(resumeAt time.Time) {
	s.refused = 0
	s.atJobLimit = false
	s.maxBatch = min(4*s.maxBatch, maxBatch)
	s.pausedUntil = resumeAt
}

// maxBatch is more than the pilots of any site. It keeps the size of a batch from overflowing.
const maxBatch = 1 << 20

// refuse records a refusal. The next submission is for half as many pilots, because a limit on jobs may have been
// reached. Its delay grows with the number of consecutive refusals.
func (s *submitter) refuse(now time.Time, err error) {
	s.pausedUntil = now.Add(submitBackoff.Delay(s.refused))
	s.refused++
	s.atJobLimit = errors.Is(err, gat.ErrJobLimit)
	s.maxBatch = max(1, s.lastBatch/2)
}

// submitterOf returns the submitter for one size of pilot.
func (q *Queue) submitterOf(small bool) *submitter {
	if small {
		return &q.Sizes.small
	}
	return &q.ordinary
}
