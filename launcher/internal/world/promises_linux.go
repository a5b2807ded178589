package world

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Promise is something that a user may rely on in every scenario.
type Promise string

// The promises.
const (
	// Results: status 0 means that every result is there, once, and was synced before its last other copy was deleted.
	Results Promise = "results"
	// Restarts: a program starts again only if its earlier attempt really ended, or its pilot was silent for too long.
	Restarts Promise = "restarts"
	// Checkpoints: a checkpoint never goes backwards while a newer copy exists, and never without a warning.
	Checkpoints Promise = "checkpoints"
	// Continues: a site that was reported as able to continue without the launcher does so.
	Continues Promise = "continues"
	// OnlyCopy: no command destroys the only copy of a result, unless the user asked for that.
	OnlyCopy Promise = "only copy"
	// Clean: a receipt that says "left nothing" is true.
	Clean Promise = "clean"
	// Cost: the instances of a cloud cost no more than the cap.
	Cost Promise = "cost"
	// Expectation is whatever the scenario itself requires, such as status 0.
	Expectation Promise = "expectation"
)

// A Breach is a broken promise.
type Breach struct {
	Promise Promise
	Text    string
}

func (b Breach) String() string { return fmt.Sprintf("broken promise (%s): %s", b.Promise, b.Text) }

// breach records a broken promise. The caller must not hold w.mu.
func (w *World) breach(p Promise, format string, args ...any) {
	b := Breach{p, fmt.Sprintf(format, args...)}
	w.Logf("%s", b)
	w.locked(func() { w.report.Broken = append(w.report.Broken, b) })
}

// The limits by which the promises are judged. They are the documented ones, and deliberately not the product's constants.
const (
	silenceLimit   = 10 * time.Minute // how long a pilot may be silent before its work starts again, by default
	heartbeatGap   = 10 * time.Second // how long before a fault a pilot may have sent its last message
	walltimeMargin = 5 * time.Minute  // how long before the end of its wall time a pilot may stop its programs
	lastMoment     = 5 * time.Second  // a task that starts this shortly before the launcher leaves may run twice
	idleLimit      = 10 * time.Minute // how long sites that can continue may run nothing
)

// A history is the world's own record of what has happened.
type history struct {
	attempts  []*attempt
	safeSteps map[string]int // by unit, the newest checkpoint that the laptop or a hub has had
	setbacks  []setback

	away      time.Time   // since when no launcher has been in contact with the sites; zero if one is
	departure []time.Time // each time at which the launcher has left a site, or all sites
}

// A setback is a start from an older checkpoint than one that was once safe.
type setback struct {
	attempt  *attempt
	from, to int
}

// A silenceRecord measures how long a pilot has been out of contact.
type silenceRecord struct {
	since   time.Time // zero while it is in contact
	tooLong time.Time // when a silence last exceeded the limit; zero if none has
}

func (s *silenceRecord) set(silent bool, limit time.Duration) {
	if !s.since.IsZero() && time.Since(s.since) >= limit-heartbeatGap {
		s.tooLong = time.Now()
	}
	if !silent {
		s.since = time.Time{}
	} else if s.since.IsZero() {
		s.since = time.Now()
	}
}

var timeoutKey = regexp.MustCompile(`node_timeout = '(\w+)'`)

// silenceLimit returns how long the site's pilots may be silent.
func (s *Site) silenceLimit() time.Duration {
	m := timeoutKey.FindStringSubmatch(strings.Join(s.keys, "\n"))
	if m == nil {
		return silenceLimit
	}
	d, err := time.ParseDuration(m[1])
	check(err)
	return d
}

// follow updates the times of silence and of faults after a change of the world. The caller holds w.mu.
func (h *history) follow(w *World) {
	present := slices.ContainsFunc(w.runs, func(l *Launch) bool {
		return l.launcher != nil && l.launcher.w != nil && l.launcher.alive() && l.launcher.paused == 0
	})
	present = present && w.Laptop.unplugged == 0
	if present {
		h.away = time.Time{}
	} else if h.away.IsZero() {
		h.away = time.Now()
		if len(h.attempts) > 0 {
			h.departure = append(h.departure, h.away)
		}
	}

	for _, p := range w.processes {
		if p.role != wire.RoleLauncher && !p.exited {
			cutOff := p.isCutOff(present)
			if p.role == wire.RoleHub && cutOff && p.paused == 0 && p.unreached.since.IsZero() {
				h.departure = append(h.departure, time.Now())
			}
			p.unreached.set(cutOff, p.machine.site.silenceLimit())
		}
	}
}

// isCutOff reports whether a pilot is silent for a reason that nobody can learn from its scheduler. While the launcher
// is away, only the contact with the site's login host counts. The caller holds w.mu.
func (p *Process) isCutOff(launcherPresent bool) bool {
	m, head := p.machine, p.machine.site.Head
	if p.job != nil && p.job.suspended > 0 {
		return false
	}
	if head == nil {
		head = m
	}

	hubPaused := slices.ContainsFunc(p.w.processes, func(hub *Process) bool {
		return hub.role == wire.RoleHub && hub.machine.site == m.site && hub.alive() && hub.paused > 0
	})
	return p.paused > 0 || hubPaused || m.unplugged > 0 || !m.reaches(head) || launcherPresent && !head.reaches(p.w.Laptop)
}

// noteStart records the start of a program from the given step, and checks that it was due.
func (w *World) noteStart(u unit, pilot *Process, step int) *attempt {
	a := &attempt{unit: u, pilot: pilot, started: time.Now()}
	var needless []*attempt
	w.update(func() {
		w.history.follow(w)
		for _, earlier := range w.history.attempts {
			if earlier.unit == u && !earlier.superseded && !w.mayRepeat(earlier) {
				needless = append(needless, earlier)
			}
			earlier.superseded = earlier.superseded || earlier.unit == u
		}

		a.number = len(w.history.attempts)
		w.history.attempts = append(w.history.attempts, a)
	})
	w.Logf("%s starts at step %d", a, step)

	for _, earlier := range needless {
		w.breach(Restarts, "%s has started, although nothing had happened to %s", a, earlier)
	}
	if u.run.job.Checkpoint && !a.followsKeptData() {
		w.checkStep(a, step)
	}
	return a
}

// mayRepeat reports whether there is a reason to start the program of an attempt again. The caller holds w.mu.
func (w *World) mayRepeat(a *attempt) bool {
	p := a.pilot
	if a.run.stoppedAt.After(a.started) || p.unreached.tooLong.After(a.started) {
		return true
	}

	// An output directory at a site has the files, but only a pilot or a hub can report how the program has ended.
	unreported := a.run.job.OutAt != "" && w.lostHubSince(p.machine.site, a.ended)
	if !a.ended.IsZero() && (!a.synced || unreported) {
		atWalltime := !p.deadline.IsZero() && p.deadline.Sub(a.ended) < walltimeMargin
		if !p.doomed.IsZero() || atWalltime && !a.finished || a.finished && w.lostHubSince(p.machine.site, a.ended) {
			return true
		}
	}

	justBefore := func(left time.Time) bool { return left.Sub(a.started).Abs() <= lastMoment }
	if a.run.job.Tasks > 0 && slices.ContainsFunc(w.history.departure, justBefore) {
		w.report.LastMinute++
		return true
	}
	return false
}

// lostHubSince reports whether the world has ended a hub of the site since t. The caller holds w.mu.
func (w *World) lostHubSince(s *Site, t time.Time) bool {
	return slices.ContainsFunc(w.processes, func(p *Process) bool {
		return p.role == wire.RoleHub && p.machine.site == s && !p.doomed.Before(t)
	})
}

func (w *World) noteEnd(a *attempt, finished bool) {
	w.update(func() { a.ended, a.finished = time.Now(), finished })
	if finished {
		w.Logf("%s finishes", a)
	} else {
		w.Logf("%s is stopped", a)
	}
}

// The contents of a program's files. They can be recognized wherever Zorilla stores a copy.
var (
	resultPattern     = regexp.MustCompile(`<result of attempt (\d+)>`)
	checkpointPattern = regexp.MustCompile(`<checkpoint of (\S+) at step (\d+)>`)
)

func resultText(a *attempt) []byte { return fmt.Appendf(nil, "<result of attempt %d>\n", a.number) }

func checkpointText(u unit, step int) []byte {
	return fmt.Appendf(nil, "<checkpoint of %s at step %d>\n", u, step)
}

// stepsIn returns the newest step of each unit that has a checkpoint in data.
func stepsIn(data []byte) map[string]int {
	steps := make(map[string]int)
	for _, m := range checkpointPattern.FindAllSubmatch(data, -1) {
		steps[string(m[1])] = max(steps[string(m[1])], number(string(m[2])))
	}
	return steps
}

// resultsIn returns the attempts whose results are in data.
func (w *World) resultsIn(data []byte) (list []*attempt) {
	w.locked(func() {
		for _, m := range resultPattern.FindAllSubmatch(data, -1) {
			list = append(list, w.history.attempts[number(string(m[1]))])
		}
	})
	return list
}

// contents returns the contents of all files at and below the paths, except below skip.
func contents(skip string, paths ...string) (all []byte) {
	for _, top := range paths {
		// Errors mean that a file has just been removed.
		_ = filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if path == skip {
				return filepath.SkipDir
			}
			if err == nil && e.Type().IsRegular() {
				data, _ := os.ReadFile(path)
				all = append(all, data...)
			}
			return nil
		})
	}
	return all
}

// dirsOf returns the directories of the machines that have power and match. It calls match with w.mu held.
func (w *World) dirsOf(match func(*Machine) bool) (dirs []string) {
	w.locked(func() {
		for _, m := range w.machines {
			if !m.down && match(m) {
				dirs = append(dirs, m.dir)
			}
		}
	})
	return dirs
}

// noteCheckpoints returns the newest checkpoints that the laptop or a running hub has, and remembers them.
func (w *World) noteCheckpoints() map[string]int {
	dirs := []string{w.Laptop.dir}
	for _, hub := range w.find(func(p *Process) bool { return p.role == wire.RoleHub }) {
		dirs = append(dirs, hub.checkpointDirs()...)
	}
	steps := stepsIn(contents("", dirs...))

	w.locked(func() {
		if w.history.safeSteps == nil {
			w.history.safeSteps = make(map[string]int)
		}
		for name, step := range steps {
			w.history.safeSteps[name] = max(w.history.safeSteps[name], step)
		}
	})
	return steps
}

// checkStep checks the step from which an attempt starts.
func (w *World) checkStep(a *attempt, step int) {
	name := a.unit.String()
	if newest := w.noteCheckpoints()[name]; newest > step {
		w.breach(Checkpoints, "%s has started at step %d, although step %d is stored", a, step, newest)
		return
	}

	w.locked(func() {
		if safe := w.history.safeSteps[name]; safe > step {
			w.history.setbacks = append(w.history.setbacks, setback{a, safe, step})
		}
		w.history.safeSteps[name] = step
	})
}

// noteSynced records that the results at and below the paths are safe from a power cut.
func (w *World) noteSynced(paths []string) {
	for _, a := range w.resultsIn(contents("", paths...)) {
		var first, mayBeLost bool
		w.locked(func() {
			first, a.synced = !a.synced, true
			mayBeLost = a.pilot.killed || w.lostHubSince(a.pilot.machine.site, a.ended)
		})
		if !first || mayBeLost {
			continue
		}

		atSite := w.dirsOf(func(m *Machine) bool { return m.site == a.pilot.machine.site })
		if !slices.Contains(w.resultsIn(contents(a.run.outDir(), atSite...)), a) {
			w.breach(Results, "the site has deleted the result of %s before it was synced", a)
		}
	}
}

// checkResults checks the output directory of a job that has ended with status 0.
func (l *Launch) checkResults() {
	w, expected := l.w, make(map[string]bool)
	for _, u := range l.units() {
		expected[u.name] = true
		found := w.resultsIn(contents("", filepath.Join(l.outDir(), u.name)))
		if len(found) != 1 || found[0].unit != u {
			w.breach(Results, "the directory of %s has the results %v", u, found)
			continue
		}

		var synced bool
		w.locked(func() { synced = found[0].synced })
		if !synced {
			w.breach(Results, "the result of %s was never synced", found[0])
		}
	}

	entries, _ := os.ReadDir(l.outDir()) // a missing directory was reported above
	for _, e := range entries {
		isUnit := strings.HasPrefix(e.Name(), "task-") || strings.HasPrefix(e.Name(), "worker-")
		if isUnit && !expected[e.Name()] {
			w.breach(Results, "the output directory has an extra %s", e.Name())
		}
	}
}

// An inventory lists the tasks and workers that have a result on some machine.
type inventory struct {
	at    time.Time
	units map[unit]bool
}

func (w *World) findResults() inventory {
	found := inventory{at: time.Now(), units: make(map[unit]bool)}
	for _, a := range w.resultsIn(contents("", w.dirsOf(func(*Machine) bool { return true })...)) {
		found.units[a.unit] = true
	}
	return found
}

// checkKept checks that a command has destroyed no result that existed before it.
func (w *World) checkKept(command string, before inventory) {
	w.settle()
	after := w.findResults()
	for u := range before.units {
		excused := after.units[u]
		w.locked(func() {
			lostByWorld := slices.ContainsFunc(w.processes, func(p *Process) bool { return !p.doomed.Before(before.at) })
			excused = excused || lostByWorld || u.run.stoppedAt.After(before.at)
		})
		if !excused {
			w.breach(OnlyCopy, "%s has destroyed the only copy of the result of %s", command, u)
		}
	}
}

// checkClean compares the receipt of a run with what is left at the sites.
func (w *World) checkClean(run string) {
	r, err := receipt.Read(w.state(), run)
	check(err)
	w.Sleep(time.Second) // a process that has said goodbye needs a moment to exit

	for _, claim := range r.Sites {
		if claim.Check != receipt.Clean && claim.Check != receipt.NothingCreated || len(claim.Unchecked) > 0 {
			continue
		}

		var site *Site
		w.locked(func() { site = w.sites[slices.IndexFunc(w.sites, func(s *Site) bool { return s.Name == claim.Site })] })
		if left := site.leftovers(wire.SessionID(run), claim.Unconfirmed); len(left) > 0 {
			w.breach(Clean, "the receipt says that nothing is left at %s, which has %s", site.Name, strings.Join(left, ", "))
		}
	}
}

// leftovers describes the files, processes, batch jobs and instances that a session has at the site. It ignores
// the machines whose names are in except.
func (s *Site) leftovers(session wire.SessionID, except []string) (left []string) {
	if s.cloud != nil {
		return s.cloud.existing(string(session))
	}

	for _, p := range s.w.find(func(p *Process) bool { return p.machine.site == s && p.session == session }) {
		if !slices.Contains(except, p.machine.Name) {
			left = append(left, p.String())
		}
	}
	if s.queue != nil {
		active := func(j *batchJob) bool {
			return j.status.State == gat.Queued && strings.HasSuffix(j.spec.Name, string(session))
		}
		for _, status := range s.queue.list(active) {
			left = append(left, "the queued job "+string(status.ID))
		}
	}

	var machines []*Machine
	s.w.locked(func() { machines = slices.Clone(s.machines) })
	for _, m := range machines {
		if slices.Contains(except, m.Name) {
			continue
		}
		found, _ := filepath.Glob(filepath.Join(m.base(), "*-"+string(session)+"*"))
		for _, path := range found {
			left = append(left, filepath.Base(path)+" on "+m.Name)
		}
	}
	return left
}

// watchProgress checks that sites keep working while the launcher is away, if all were said to be able to.
func (w *World) watchProgress() {
	for {
		var stalled *Launch
		isStalled := func() bool {
			i := slices.IndexFunc(w.runs, (*Launch).isStalled)
			if i >= 0 {
				stalled = w.runs[i]
			}
			return i >= 0
		}

		w.await(context.Background(), isStalled)
		if !w.awaitFor(context.Background(), idleLimit, func() bool { return !isStalled() }) {
			w.breach(Continues, "job%d has run nothing for %v, although its sites were said to be able to continue", stalled.index, idleLimit)
			return
		}
	}
}

// isStalled reports whether the job runs nothing, although it should while the launcher is away. The caller holds w.mu.
func (l *Launch) isStalled() bool {
	h := &l.w.history
	lease := l.job.Lease
	if h.away.IsZero() || len(l.ready) == 0 || l.result != nil || l.stoppedAt.After(l.launcher.started) || lease > 0 && time.Since(h.away) > lease-idleLimit {
		return false
	}

	for _, s := range l.w.sites {
		if !slices.Contains(l.ready, s.Name) || s.isDisturbed() {
			return false
		}
	}

	finished := make(map[unit]bool)
	for _, a := range l.attempts() {
		switch {
		case a.ended.IsZero():
			return false
		case a.finished:
			finished[a.unit] = true
		case l.job.Tasks == 0 && l.job.Checkpoint:
			return false // the user was told that a lost worker waits for its checkpoint
		}
	}
	return len(finished) < len(l.units())
}

// isDisturbed reports whether the site has a fault, or has had one that only a launcher can repair. The caller holds w.mu.
func (s *Site) isDisturbed() bool {
	if s.queue != nil && s.queue.busy > 0 || slices.ContainsFunc(s.machines, func(m *Machine) bool { return m.down || m.unplugged > 0 }) {
		return true
	}
	return slices.ContainsFunc(s.w.processes, func(p *Process) bool {
		lost := p.job == nil && !p.doomed.IsZero()
		return p.machine.site == s && (lost || p.alive() && p.paused > 0)
	})
}

// checkAtEnd checks the promises that need the whole scenario.
func (w *World) checkAtEnd() {
	var setbacks []setback
	w.locked(func() {
		setbacks = slices.DeleteFunc(slices.Clone(w.history.setbacks), func(s setback) bool {
			return slices.ContainsFunc(s.attempt.run.warnings, func(seen record.Warned) bool { return seen.Code == record.WarnCheckpointLost })
		})
	})
	for _, s := range setbacks {
		w.breach(Checkpoints, "%s went back from step %d to step %d without a warning", s.attempt, s.from, s.to)
	}

	if c := w.cloud(); c != nil {
		c.checkCost()
	}
}
