package world

import (
	"bytes"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// Events returns the events of type T that the user has seen of a job.
func Events[T record.EventData](l *Launch) (list []T) {
	l.w.locked(func() {
		for _, e := range l.events {
			if data, ok := e.Data.(T); ok {
				list = append(list, data)
			}
		}
	})
	return list
}

// Warned reports whether the user has seen a warning with the given code.
func (l *Launch) Warned(code record.WarningCode) bool {
	return slices.ContainsFunc(l.Warnings(), func(w record.Warned) bool { return w.Code == code })
}

// Pilot returns the pilot under which the job's program has started for the nth time, counting from 1.
// It waits for that start.
func (l *Launch) Pilot(n int) (p *Process) {
	l.AwaitStarts(n)
	l.w.locked(func() { p = l.attempts()[n-1].pilot })
	return p
}

// StartsAt returns how often the job's program has started at a site.
func (l *Launch) StartsAt(s *Site) (n int) {
	l.w.locked(func() {
		n = len(slices.DeleteFunc(l.attempts(), func(a *attempt) bool { return a.pilot.machine.site != s }))
	})
	return n
}

// LeftAt describes the files, processes, queued jobs and instances that the job's session has at a site.
func (l *Launch) LeftAt(s *Site) []string {
	return s.leftovers(wire.SessionID(l.record().Owner()), nil)
}

// Elapsed returns the virtual time since the start of the scenario.
func (w *World) Elapsed() time.Duration { return time.Since(w.began) }

// Machine returns the machine on which the process runs.
func (p *Process) Machine() *Machine { return p.machine }

// Site returns the site of a hub or pilot.
func (p *Process) Site() *Site { return p.machine.site }

// Logins returns the number of logins to the machine so far.
func (m *Machine) Logins() (n int) {
	m.w.locked(func() { n = m.logins })
	return n
}

// Jobs returns the number of batch jobs that a cluster has accepted so far, and how many of them have not ended.
func (s *Site) Jobs() (submitted, active int) {
	s.w.locked(func() {
		submitted = len(s.queue.jobs)
		active = s.queue.active()
	})
	return submitted, active
}

// Rented returns the number of instances that a cloud has started so far.
func (s *Site) Rented() (n int) {
	s.w.locked(func() { n = len(s.cloud.instances) })
	return n
}

// HeldRecords returns the paths of the records of all results that the site's hubs have on their disks.
func (s *Site) HeldRecords() (paths []string) {
	for _, m := range s.Machines() {
		for _, dir := range m.glob("*") {
			paths = append(paths, held.Paths(dir)...)
		}
	}
	return paths
}

// Stores reports whether a file on the machine contains text.
func (m *Machine) Stores(text string) bool { return bytes.Contains(contents(m.dir), []byte(text)) }

// StoresCheckpoint reports whether the machine has a checkpoint of any program.
func (m *Machine) StoresCheckpoint() bool { return checkpointPattern.Match(contents(m.dir)) }

// NewestStep returns the step of the newest checkpoint on the machine, or 0.
func (m *Machine) NewestStep() (newest int) { return newestStep(m.dir) }

// DeliveredStep returns the step of the newest checkpoint in the job's output directory, or 0.
func (l *Launch) DeliveredStep() int { return newestStep(l.outDir()) }

func newestStep(dir string) (newest int) {
	for _, step := range stepsIn(contents(dir)) {
		newest = max(newest, step)
	}
	return newest
}

// KeepData is the line of the sites file that forbids a site's checkpoints to go to other sites.
const KeepData = "keep_data = 'here'"

// followsKeptData reports whether an earlier attempt ran at another site, which has the key [KeepData].
func (a *attempt) followsKeptData() (kept bool) {
	a.run.w.locked(func() {
		kept = slices.ContainsFunc(a.run.attempts(), func(earlier *attempt) bool {
			s := earlier.pilot.machine.site
			return earlier.unit == a.unit && s != a.pilot.machine.site && slices.Contains(s.keys, KeepData)
		})
	})
	return kept
}
