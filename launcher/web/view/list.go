package view

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// statusTimeout bounds the wait for a launcher's status. After it, the status is read from the run's record.
const statusTimeout = 300 * time.Millisecond

// Limits on the length of texts in views, in bytes.
const (
	maxText    = 300
	maxMessage = 2000 // for commands, errors and warnings
)

// A Summary is one line in the list of runs.
type Summary struct {
	Run         string          `json:"run"`
	RunName     string          `json:"run_name,omitempty"`     // the value of --name
	Name        string          `json:"name,omitempty"`         // name of the session, if the run is a session
	Session     string          `json:"session,omitempty"`      // the run of the session that this job runs in
	App         string          `json:"app"`                    // name of the job or its program
	Command     string          `json:"command"`                // see [record.Header.PresentCommand]
	CommandNote string          `json:"command_note,omitempty"` // see [record.Header.CommandNote]
	State       record.RunState `json:"state"`
	StateText   string          `json:"state_text"` // the state as zorilla ps shows it, or "stopping"
	Started     time.Time       `json:"started"`
	Ended       time.Time       `json:"ended,omitzero"`
	Sweep       bool            `json:"sweep"` // the counts are of tasks, and otherwise of workers
	Total       int             `json:"total"`
	Done        int             `json:"done"`
	Failed      int             `json:"failed"`
	Stopped     int             `json:"stopped,omitempty"` // tasks that were running when the sweep was stopped
	Cancelled   int             `json:"cancelled,omitempty"`
	Running     int             `json:"running"`
	Remaining   float64         `json:"remaining_s,omitempty"` // estimated remaining time
	Cost        float64         `json:"usd,omitempty"`         // of all runs of a sweep
	CoreHours   float64         `json:"core_hours,omitempty"`  // of all runs of a sweep, in batch queues
	Leftovers   int             `json:"leftovers,omitempty"`   // resources that may remain at the sites after the run

	// These fields cover all runs of a sweep. A session has no core time.
	Runs       int             `json:"runs"`
	CoreTime   record.CoreTime `json:"core_time,omitzero"`
	Efficiency float64         `json:"efficiency"` // see [record.CoreTime.Efficiency]
}

// A source is the cached state of one run's record and launcher.
type source struct {
	state    *record.State
	info     record.RunInfo
	stamp    record.Stamp
	launcher *control.RunClient // nil until the run is seen to be live
}

func openSource(state *record.State, name string) (*source, error) {
	s := &source{state: state}
	return s, s.read(name)
}

func (s *source) read(name string) error {
	info, err := s.state.Run(name)
	runsHere := info.Running && !info.Elsewhere()
	if err == nil && runsHere && s.launcher == nil {
		s.launcher, err = control.OpenRun(s.state, name)
	}
	if err != nil {
		return err
	}
	s.info = info
	s.stamp = info.Stamp() // it may be newer than info only if the run is running, and is then not used
	return nil
}

// live reports whether the run has a launcher on this machine.
func (s *source) live() bool { return s.info.Running && !s.info.Elsewhere() }

// refresh updates s.info. It asks the launcher if there is one, and reads the record only if that changed.
func (s *source) refresh(ctx context.Context) error {
	if s.live() {
		ctx, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		status, err := s.launcher.Status(ctx)
		if err == nil && status.Outcome == "" {
			s.info.Status = status
			return nil
		}
	}
	if !s.info.Running && s.stamp == s.info.Stamp() {
		return nil
	}
	return s.read(s.info.Header.Run)
}

// summaryOf describes a run, with the costs of its whole sweep.
func summaryOf(info record.RunInfo, all record.Sweep) Summary {
	status := info.Status
	line := Summary{
		Run:         info.Header.Run,
		RunName:     info.RunName,
		Name:        info.Name,
		Session:     info.Session,
		App:         format.Shortened(status.App, maxText),
		Command:     format.Shortened(cmp.Or(shellquote.JoinReadable(info.PresentCommand()), status.App), maxMessage),
		CommandNote: info.CommandNote(),
		State:       record.RunDead,
		StateText:   info.StateText(),
		Started:     info.Time,
		Ended:       status.Ended,
		Total:       status.Workers,
		Done:        status.Done,
		Failed:      status.Failed,
	}

	if sweep := status.Sweep; sweep != nil {
		line.Sweep = true
		line.Total = sweep.Tasks
		line.Done = sweep.Done
		line.Failed = sweep.Failed
		line.Stopped = sweep.Stopped
		line.Cancelled = sweep.Cancelled
	}

	switch {
	case info.Running:
		line.State = record.RunRunning
		if status.Stopping {
			line.StateText = "stopping"
		}
		line.Running = min(status.Running, line.Total-line.Done-line.Failed-line.Cancelled)
		if status.Sweep != nil {
			line.Remaining = status.Sweep.Remaining
		}
	case info.Ended:
		line.State = record.RunState(status.Outcome)
	}
	if !info.Running {
		line.Leftovers = len(info.Leftovers)
	}

	line.Runs = len(all.Runs)
	if info.Name == "" {
		line.CoreTime = all.CoreTime()
		line.Efficiency = round(line.CoreTime.Efficiency())
	}
	for _, run := range all.Runs {
		for _, site := range run.Status.Sites {
			line.Cost += site.Cost
			line.CoreHours += site.CoreHours
		}
	}
	return line
}

// A List summarizes all runs of a user. It is safe for concurrent use.
type List struct {
	state *record.State

	mu      sync.Mutex
	sources map[string]*source
}

// NewList returns the list of the runs in a state directory.
func NewList(state *record.State) *List { return &List{state: state} }

// Runs returns the running runs, and then the others. Each group is sorted newest first.
// A sweep is listed as its newest run, with the costs of all its runs.
func (l *List) Runs(ctx context.Context) ([]Summary, error) {
	names, err := l.state.Names()
	if err != nil {
		return nil, err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	sources := make(map[string]*source, len(names))
	for _, name := range names {
		s := l.sources[name]
		if s == nil {
			s, err = openSource(l.state, name)
		} else {
			err = s.refresh(ctx)
		}
		if err == nil { // the only error is that the run has just been removed
			sources[name] = s
		}
	}
	l.sources = sources

	var runs []record.RunInfo
	for s := range maps.Values(sources) {
		runs = append(runs, s.info)
	}
	record.SortRuns(runs)

	list := []Summary{}
	for _, entry := range record.Entries(runs) {
		list = append(list, summaryOf(entry.RunInfo, entry.Sweep))
	}
	slices.SortFunc(list, func(a, b Summary) int {
		return cmp.Or(trueFirst(a.State == record.RunRunning, b.State == record.RunRunning), b.Started.Compare(a.Started), cmp.Compare(a.Run, b.Run))
	})
	return list, nil
}

// trueFirst compares two booleans, and sorts true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// compareHosts compares host names so that node9 comes before node10.
func compareHosts(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), len(a)-len(b), cmp.Compare(a, b))
}

// first returns the first n elements of list, or all of them if it is shorter.
func first[T any](list []T, n int) []T { return list[:min(n, len(list))] }
