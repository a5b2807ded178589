package record

import (
	"fmt"
	"slices"
)

// A FirstRun is the run that began a sweep. Each rerun has a copy, because the record of the first run may expire.
type FirstRun struct {
	Run     string   `json:"run"`
	Command []string `json:"command,omitempty"`

	// Reruns is the number of reruns from that run up to this one. It is 0 if an earlier release has made the rerun.
	Reruns int `json:"reruns,omitempty"`
}

// Original returns the run that began this run's sweep. That is the run itself, unless it is a rerun.
func (h Header) Original() FirstRun {
	if h.First != nil {
		return *h.First
	}
	return FirstRun{Run: h.Run, Command: h.Command}
}

// Labels are the facts about a run that lists of runs need, and that both its [Header] and its [Provenance] have.
type Labels struct {
	// SweepCommand is set in a rerun. It is the command line of "zorilla run" for the sweep as this run has made it.
	SweepCommand []string `json:"sweep_command,omitempty"`
	// UnnamedTasks is the number of earlier tasks whose results the sweep keeps, although that command does not name them.
	UnnamedTasks int `json:"unnamed_tasks,omitempty"`
	// NameFromScript is set if a job script has chosen the run's name, and not the user.
	NameFromScript bool `json:"name_from_script,omitempty"`
}

// PresentCommand returns the command line that describes the run's job. For a rerun, it has the flags of all reruns and
// the newest values, which may not name all tasks. If a rerun has not recorded those, it is the command line of the first
// run. See [Header.CommandNote] for both cases.
func (h Header) PresentCommand() []string {
	if h.SweepCommand != nil {
		return h.SweepCommand
	}
	return h.Original().Command
}

// MayHaveOldCommand reports whether the run is a rerun that has not recorded the command of its sweep.
func (h Header) MayHaveOldCommand() bool { return h.SweepCommand == nil && h.Original().Run != h.Run }

// CommandNote returns the text that follows [Header.PresentCommand] if that does not describe the whole sweep.
func (h Header) CommandNote() string {
	if h.MayHaveOldCommand() {
		return "?"
	}
	return UnnamedNote(h.UnnamedTasks)
}

// UnnamedNote returns the [Header.CommandNote] for a value of [Labels].UnnamedTasks.
func UnnamedNote(tasks int) string {
	switch {
	case tasks <= 0:
		return ""
	case tasks == 1:
		return "(and 1 earlier task)"
	}
	return fmt.Sprintf("(and %d earlier tasks)", tasks)
}

// FirstRunOf returns [Header.First] for a run that continues an earlier one in the output directory out. It returns nil
// if earlier is empty or unknown.
func (s *State) FirstRunOf(earlier, out string) *FirstRun {
	if earlier == "" {
		return nil
	}
	run, err := s.WithOutputs([]string{out}).Run(earlier)
	if err != nil {
		return nil
	}

	first := run.Original()
	if root, err := OpenOutRoot(out); err == nil {
		defer root.Close()
		p, _ := ReadProvenance(root, earlier) // a run that never started has none
		first.Reruns = max(first.Reruns, len(p.Reruns))
	}
	first.Reruns++
	return &first
}

// A Sweep holds the runs that have written to one output directory. Any other run is a Sweep of its own.
type Sweep struct {
	Runs []RunInfo // oldest first

	// inherited has the runs of the original whose results were copied, if the sweep was continued in a copy of its project.
	inherited []RunInfo
}

// Newest returns the run that has last written to the output directory.
func (s Sweep) Newest() RunInfo { return s.Runs[len(s.Runs)-1] }

// With returns the sweep with a newer status of one of its runs.
func (s Sweep) With(run string, status Status) Sweep {
	s.Runs = slices.Clone(s.Runs)
	for i := range s.Runs {
		if s.Runs[i].Run == run {
			s.Runs[i].Status = status
		}
	}
	return s
}

// CoreTime returns the cost of all runs that have contributed to the output directory.
func (s Sweep) CoreTime() CoreTime {
	return coreTimeOf(slices.Concat(s.inherited, s.Runs))
}

// Sweeps groups runs, which must be sorted oldest first. The sweeps are sorted by their newest runs. A sweep that was
// continued in a copy of its project is another sweep. So are the runs whose results a restored backup has replaced.
func Sweeps(runs []RunInfo) []Sweep {
	isUndone := undoneRuns(runs)
	var all []*Sweep
	byFirst := make(map[string][]*Sweep)
	for _, r := range slices.Backward(runs) {
		first := r.Original().Run
		later := byFirst[first]
		i := slices.IndexFunc(later, func(s *Sweep) bool {
			return s.Runs[0].Out == r.Out && isUndone[s.Runs[0].Run] == isUndone[r.Run]
		})
		mayHaveMoved := i < 0 && len(later) > 0 && !isUndone[r.Run]
		if mayHaveMoved && !HasRun(r.Out, r.Run) {
			i = movedTo(later, r)
		}
		if i < 0 {
			i = len(later)
			all = append(all, new(Sweep))
			byFirst[first] = append(later, all[len(all)-1])
		}

		for j, s := range byFirst[first] {
			if j == i {
				s.Runs = append(s.Runs, r)
			} else if HasRun(s.Runs[0].Out, r.Run) {
				s.inherited = append(s.inherited, r)
			}
		}
	}

	var list []Sweep
	for _, s := range slices.Backward(all) {
		slices.Reverse(s.Runs)
		slices.Reverse(s.inherited)
		list = append(list, *s)
	}
	return list
}

// HasWritten reports whether a run has ended after it had started, and so has left a record in its output directory.
func (r RunInfo) HasWritten() bool { return r.Ended && !r.Status.NotStarted }

// undoneRuns returns the names of the reruns that their output directory has lost, although it has an earlier run of
// their sweep. The runs must be sorted oldest first.
func undoneRuns(runs []RunInfo) map[string]bool {
	isUndone := make(map[string]bool)
	earlier := make(map[sweepKey][]RunInfo)
	isPresent := func(r RunInfo) bool { return HasRun(r.Out, r.Run) }
	for _, r := range runs {
		key := r.sweepKey()
		isMissing := r.First != nil && r.HasWritten() && !isPresent(r)
		if isMissing {
			isUndone[r.Run] = slices.ContainsFunc(earlier[key], isPresent)
		} else {
			earlier[key] = append(earlier[key], r)
		}
	}
	return isUndone
}

// movedTo returns the index of the sweep to which the results of r have moved, or -1. The first of the runs of each
// sweep is its newest.
func movedTo(later []*Sweep, r RunInfo) int {
	if i := slices.IndexFunc(later, func(s *Sweep) bool { return HasRun(s.Runs[0].Out, r.Run) }); i >= 0 {
		return i
	}
	// Without a record, nothing shows that r belongs elsewhere.
	return slices.IndexFunc(later, func(s *Sweep) bool { return !r.HasWritten() || RecordedRuns(s.Runs[0].Out) == nil })
}

// An Entry is one line in a list of runs. For a sweep, it is the newest run.
type Entry struct {
	RunInfo
	Earlier []RunInfo // the other runs of the sweep that have no entry, oldest first
	Sweep   Sweep
}

// Entries merges the runs of each sweep into one entry. The runs and the entries are sorted oldest first.
// A run that needs attention keeps an entry of its own.
func Entries(runs []RunInfo) []Entry {
	var list []Entry
	for _, s := range Sweeps(runs) {
		newest := Entry{RunInfo: s.Newest(), Sweep: s}
		for _, r := range s.Runs[:len(s.Runs)-1] {
			if r.NeedsAttention() {
				list = append(list, Entry{RunInfo: r, Sweep: s})
			} else {
				newest.Earlier = append(newest.Earlier, r)
			}
		}
		list = append(list, newest)
	}
	slices.SortStableFunc(list, func(a, b Entry) int { return compareStarts(a.RunInfo, b.RunInfo) })
	return list
}

// HasOut reports whether the sweep's output directory exists, and has not been replaced by that of another run.
func (s Sweep) HasOut() bool {
	path := s.Newest().Out
	if path == "" {
		return false
	}
	for _, r := range slices.Backward(s.Runs) {
		if HasRun(path, r.Run) {
			return true
		}
	}

	out, err := OpenOutRoot(path)
	if err != nil {
		return false
	}
	defer out.Close()
	exists := func(name string) bool {
		_, err := out.Lstat(name)
		return err == nil
	}
	return !exists(RecordsDir) && !exists(reports[0]) // the run has failed early, or the user has deleted its records
}

// NeedsAttention reports whether a run is running, has an unreadable record, or has left something at its sites.
func (r RunInfo) NeedsAttention() bool {
	hasRemains := len(r.Leftovers) > 0 || Resumable(r)
	return r.Running || r.Err != nil || hasRemains
}
