package terminal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/progress"
)

const (
	barWidth = 20
	// plainEvery is the time between two lines about one step when there is no live view.
	plainEvery = 10 * time.Second
	// maxBars is the number of steps that the live view shows.
	maxBars = 4
)

// A step is a slow operation that is in progress.
type step struct {
	progress.Update
	began     time.Time // time of the first update
	beganWith int64     // Done in the first update
	updated   time.Time
	printed   time.Time // time of the last plain line
}

// steps holds the steps in progress, oldest first.
type steps []*step

// update records an update. It returns a line for output without a live view, or "" if none is due.
func (list *steps) update(now time.Time, u progress.Update) string {
	i := slices.IndexFunc(*list, func(s *step) bool { return s.Step == u.Step })
	if u.Finished {
		if i >= 0 {
			*list = slices.Delete(*list, i, i+1)
		}
		return ""
	}
	if i < 0 {
		i = len(*list)
		*list = append(*list, &step{began: now, beganWith: u.Done})
	}
	s := (*list)[i]
	s.Update = u
	s.updated = now
	if now.Sub(s.printed) < plainEvery {
		return ""
	}
	s.printed = now
	return s.Step + ": " + s.amount()
}

// lines returns at most height lines of the live view, each shorter than width.
func (list steps) lines(width, height int) []string {
	var lines []string
	for _, s := range list[:max(0, min(len(list), maxBars, height))] {
		tail := " " + s.bar() + s.amount()
		name := CutTo(s.Step, max(12, width-3-len(tail)))
		lines = append(lines, CutTo("  "+name+tail, width-1))
	}
	return lines
}

// bar returns the progress bar followed by a space, or "" if the total is unknown.
func (s *step) bar() string {
	if s.Total <= 0 {
		return ""
	}
	return bar(float64(s.Done)/float64(s.Total), barWidth) + " "
}

// bar returns a progress bar with the given number of cells. The fraction is between 0 and 1.
func bar(fraction float64, cells int) string {
	full := int(float64(cells) * min(1, max(0, fraction)))
	return "[" + strings.Repeat("=", full) + strings.Repeat(" ", cells-full) + "]"
}

// amount describes the bytes processed and, if they are known, the total and the remaining time.
func (s *step) amount() string {
	if s.Total <= 0 {
		return bytesize.Format(s.Done)
	}
	text := fmt.Sprintf("%s of %s", bytesize.Format(min(s.Done, s.Total)), bytesize.Format(s.Total))
	if gained := s.Done - s.beganWith; gained > 0 && s.Done < s.Total {
		left := float64(s.updated.Sub(s.began)) * float64(s.Total-s.Done) / float64(gained)
		text += ", " + clock(time.Duration(min(left, float64(1000*time.Hour)))+time.Second) + " left"
	}
	return text
}
