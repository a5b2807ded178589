package record

import (
	"slices"
	"time"
)

const (
	maxSteps    = 256             // further steps in progress are not listed
	rateWindow  = 5 * time.Second // the rate of a step is its average over about this time
	maxReadings = 32              // readings of one step that are stored to compute its rate
)

// A Step is a slow step of a run that is in progress, such as a transfer.
type Step struct {
	Name  string `json:"name"`
	Site  string `json:"site,omitempty"`  // the site that the step is for, if any
	Done  int64  `json:"done"`            // bytes processed so far
	Total int64  `json:"total,omitempty"` // total bytes; 0 if unknown
	Rate  int64  `json:"rate,omitempty"`  // recent rate in bytes per second; 0 if unknown
}

// steps holds the steps in progress, oldest first.
type steps []*trackedStep

type trackedStep struct {
	Step
	readings []reading // the recent values of Done, oldest first
}

type reading struct {
	time time.Time
	done int64
}

// update records the progress of a step.
func (list *steps) update(now time.Time, p Progressed) {
	i := slices.IndexFunc(*list, func(s *trackedStep) bool { return s.Name == p.Step && s.Site == p.Site })
	switch {
	case i >= 0 && p.Finished:
		*list = slices.Delete(*list, i, i+1)
	case i >= 0:
		(*list)[i].update(now, p)
	case !p.Finished && len(*list) < maxSteps:
		s := new(trackedStep)
		s.update(now, p)
		*list = append(*list, s)
	}
}

func (s *trackedStep) update(now time.Time, p Progressed) {
	if p.Done < s.Done { // the step has started again, or now describes a slower pilot
		s.readings = nil
	}
	s.readings = append(s.readings, reading{now, p.Done})
	for len(s.readings) > maxReadings || (len(s.readings) > 2 && now.Sub(s.readings[0].time) > rateWindow) {
		s.readings = s.readings[1:]
	}
	s.Step = Step{Name: p.Step, Site: p.Site, Done: p.Done, Total: p.Total}
	first := s.readings[0]
	if passed := now.Sub(first.time); passed > 0 {
		s.Rate = int64(float64(p.Done-first.done) / passed.Seconds())
	}
}

// status returns the present state of each step.
func (list steps) status() []Step {
	var all []Step
	for _, s := range list {
		all = append(all, s.Step)
	}
	return all
}
