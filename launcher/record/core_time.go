package record

import "math"

// CoreTime is the cost of a run, or of all runs of a sweep, in core-seconds. The allocated time that no other field
// explains was idle, or was spent on starting workers.
type CoreTime struct {
	// Allocated is the time for which pilots held cores at batch systems and clouds. On other hosts and in a session, it
	// is the time for which workers held cores, because the others remained free for other work.
	Allocated float64 `json:"allocated_core_s"`

	Results  float64 `json:"results_core_s"`            // used by the attempts whose results count
	Replaced float64 `json:"replaced_core_s,omitempty"` // used by successful tasks whose results a rerun has discarded
	Failed   float64 `json:"failed_core_s"`             // used by attempts that failed, were stopped or were lost
	Running  float64 `json:"running_core_s,omitempty"`  // used so far by the attempts that are running

	// Partial is set if the record of some run is missing, or does not say which results the run has replaced.
	Partial bool `json:"partial,omitempty"`
}

// Decided returns the allocated time without that of the running attempts, which may yet succeed or fail.
func (c CoreTime) Decided() float64 { return c.Allocated - c.Running }

// Efficiency returns the fraction of the decided time that was used for results, from 0 to 1.
func (c CoreTime) Efficiency() float64 {
	if c.Decided() <= 0 {
		return 0
	}
	return min(1, c.Results/c.Decided())
}

func (c *CoreTime) add(d CoreTime) {
	c.Allocated += d.Allocated
	c.Results += d.Results
	c.Replaced += d.Replaced
	c.Failed += d.Failed
	c.Running += d.Running
}

// settle rounds the times, and makes the allocated time cover the others. It can be less, because hosts measure the
// attempts, while the launcher measures the pilots.
func (c *CoreTime) settle() {
	for _, seconds := range []*float64{&c.Allocated, &c.Results, &c.Replaced, &c.Failed, &c.Running} {
		*seconds = math.Round(bounded(*seconds)*1e3) / 1e3
	}
	c.Allocated = max(c.Allocated, math.Round((c.Results+c.Replaced+c.Failed+c.Running)*1e3)/1e3)
}

// bounded limits a figure from a record, which may be damaged, so that sums and products remain finite.
func bounded(x float64) float64 { return min(max(0, x), 1e15) }

// coreTimeOf adds up the core time of the runs of a sweep, which are sorted oldest first. The newest run that has
// listed its tasks decides which results of the others still count.
func coreTimeOf(runs []RunInfo) (sum CoreTime) {
	var newest *TasksStatus
	var newestRun string
	isKnown := map[string]bool{"": true}
	for _, r := range runs {
		isKnown[r.Run] = true
		if r.Status.Sweep != nil {
			newest = r.Status.Sweep
			newestRun = r.Run
		}
	}

	earlierDone := 0
	for _, r := range runs {
		own := r.Status.CoreTime
		own.settle() // anybody may have written the status of an archived run
		sweep := r.Status.Sweep
		if sweep != nil && r.Run != newestRun {
			earlierDone += sweep.Results.Own.Tasks
			own.keep(newest.Results.keptShare(r.Run, sweep.Results.Own))
			lacksTasks := sweep.Results.Own.Tasks < newest.Results.Kept[r.Run].Tasks
			own.Partial = lacksTasks || (sweep.Results.Own.Tasks == 0 && !sweep.Results.listsKept())
		}
		sum.add(own)

		lacksEvents := r.Status.Started.IsZero() && !r.Running
		lacksEarlier := sweep != nil && !isKnown[sweep.Results.EarlierRun]
		sum.Partial = sum.Partial || own.Partial || lacksEvents || lacksEarlier
	}

	if newest != nil && !newest.Results.listsKept() && earlierDone != newest.Results.Earlier {
		sum.Partial = true
	}
	sum.settle()
	return sum
}

// keep counts all but a share of the results as replaced.
func (c *CoreTime) keep(share float64) {
	c.Replaced = c.Results * (1 - share)
	c.Results *= share
}

// ResultSources says which runs have made the results of a sweep, as of one of its runs.
type ResultSources struct {
	Own TaskTotal `json:"own"` // those that the run has made

	EarlierRun string               `json:"earlier_run,omitempty"` // the run that it continues
	Earlier    int                  `json:"earlier,omitempty"`     // number of results that it has kept
	Kept       map[string]TaskTotal `json:"kept,omitempty"`        // those results by run; earlier releases have not recorded this
}

// A TaskTotal counts successful tasks.
type TaskTotal struct {
	Tasks   int     `json:"tasks"`
	Seconds float64 `json:"seconds"` // their total run time
}

// listsKept reports whether Kept names the run of each earlier result.
func (s ResultSources) listsKept() bool {
	_, hasUnknown := s.Kept[""]
	return s.Earlier == 0 || (len(s.Kept) > 0 && !hasUnknown)
}

// keptShare returns the fraction of the results that an earlier run has made that still count, by run time.
func (s ResultSources) keptShare(run string, made TaskTotal) float64 {
	kept := s.Kept[run]
	hasAll := kept.Tasks >= made.Tasks || kept.Seconds >= made.Seconds
	if hasAll || !s.listsKept() {
		return 1
	}
	return bounded(kept.Seconds) / max(made.Seconds, math.SmallestNonzeroFloat64)
}
