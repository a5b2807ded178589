package record

import (
	"slices"
)

// A FirstRun is the run that began a sweep. Each rerun has a copy, because the record of the first run may expire.
type FirstRun struct {
	Run     string   `json:"run"`
	Command []string `json:"command,omitempty"`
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
	// NameFromScript is set if a job script has chosen the run's name, and not the user.
	NameFromScript bool `json:"name_from_script,omitempty"`
}

// PresentCommand returns the command line that starts the run's job anew. For a rerun, it has the flags and the values
// of the reruns. If a rerun has not recorded those, it is the command line of the first run.
func (h Header) PresentCommand() []string {
	if h.SweepCommand != nil {
		return h.SweepCommand
	}
	return h.Original().Command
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
	return new(run.Original())
}

// An Entry is one line in a list of runs. For a sweep, it is the newest run.
type Entry struct {
	RunInfo
	Earlier []RunInfo // the other runs of the sweep, oldest first
}

// Entries merges the runs of each sweep into one entry. The runs and the entries are sorted oldest first.
// A run that needs attention keeps an entry of its own. So does a sweep that was continued in a copy of its project.
func Entries(runs []RunInfo) []Entry {
	var entries []*Entry
	bySweep := make(map[string][]*Entry)
	for _, r := range slices.Backward(runs) {
		sweep := r.Original().Run
		later := bySweep[sweep]
		i := slices.IndexFunc(later, func(e *Entry) bool { return e.Out == r.Out })
		if i < 0 && len(later) > 0 && !HasRun(r.Out, r.Run) { // the results have moved since
			i = 0
		}
		if i >= 0 && !r.NeedsAttention() {
			later[i].Earlier = slices.Insert(later[i].Earlier, 0, r)
			continue
		}

		e := &Entry{RunInfo: r}
		entries = append(entries, e)
		bySweep[sweep] = append(later, e)
	}

	var list []Entry
	for _, e := range slices.Backward(entries) {
		list = append(list, *e)
	}
	return list
}

// NeedsAttention reports whether a run is running, has an unreadable record, or has left something at its sites.
func (r RunInfo) NeedsAttention() bool {
	hasRemains := len(r.Leftovers) > 0 || Resumable(r)
	return r.Running || r.Err != nil || hasRemains
}
