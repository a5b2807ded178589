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
	// Kept: a finished result does not disappear. The file kept_linux.go lists the exceptions.
	Kept Promise = "kept"
	// Results: status 0 means that every result is there, once, and was synced before its last other copy was deleted.
	Results Promise = "results"
	// Inputs: every start of a program has the job's variable and input file.
	Inputs Promise = "inputs"
	// Restarts: a program starts again only if its earlier attempt really ended, or its pilot was silent for too long.
	Restarts Promise = "restarts"
	// Checkpoints: a checkpoint never goes backwards while a newer copy exists, and never without a warning.
	Checkpoints Promise = "checkpoints"
	// Continues: a site that was reported as able to continue without the launcher leaves no usable slot idle for
	// minutes while work waits.
	Continues Promise = "continues"
	// Completes: a job ends with status 0 if the user lets it, and its sites still have machines.
	Completes Promise = "completes"
	// Clean: a receipt that says "left nothing" is true.
	Clean Promise = "clean"
	// Cap: the instances of a run cannot cost more than its cap.
	Cap Promise = "cap"
	// Idle: no instance runs without work or results for longer than the documented time.
	Idle Promise = "idle"
	// Cancelled: a cancelled task does not run after the command has answered, except at a site that the answer has named.
	// One that has finished anyway counts as done, and its result is protected like any other.
	Cancelled Promise = "cancelled"
	// Dropped: no program starts at a dropped site after the command has answered, unless the answer has named that site.
	Dropped Promise = "dropped"
	// Expectation is whatever the scenario itself requires.
	Expectation Promise = "expectation"
)

// A Breach is a broken promise.
type Breach struct {
	Promise Promise
	Text    string
}

func newBreach(p Promise, format string, args ...any) Breach {
	return Breach{p, fmt.Sprintf(format, args...)}
}

func (b Breach) String() string { return fmt.Sprintf("broken promise (%s): %s", b.Promise, b.Text) }

// breach records a broken promise. The caller must not hold w.mu.
func (w *World) breach(p Promise, format string, args ...any) {
	w.record(newBreach(p, format, args...))
}

func (w *World) record(b Breach) {
	w.Logf("%s", b)
	w.locked(func() {
		if w.hasSwapped && b.Promise != Kept {
			return
		}
		w.report.Broken = append(w.report.Broken, b)
		w.report.Protected[b.Promise] = true
	})
}

// noteProtected records that a promise had something to protect. The caller must not hold w.mu.
func (w *World) noteProtected(p Promise) { w.locked(func() { w.report.Protected[p] = true }) }

// The limits by which the promises are judged. They are the documented ones, and deliberately not the product's constants.
const (
	silenceLimit   = 10 * time.Minute // how long a pilot may be silent before its work starts again, by default
	heartbeatGap   = 10 * time.Second // how long before a fault a pilot may have sent its last message
	walltimeMargin = 5 * time.Minute  // how long before the end of its wall time a pilot may stop its programs
	lastMoment     = 5 * time.Second  // a task that starts this shortly before the launcher leaves may run twice
	takeOverTime   = 30 * time.Second // how long the launcher is silent before the hubs take its place
)

// A history is the world's own record of what has happened.
type history struct {
	attempts  []*attempt
	safeSteps map[string]int // by unit, the newest checkpoint that the laptop or a hub has had
	setbacks  []setback
	drops     []drop

	away      periods     // when no launcher was running, awake and online
	departure []time.Time // each time at which the launcher has left a site, or all sites

	diskFailed time.Time // when a sync last failed, or an output directory was last unavailable
}

// A setback is a start from an older checkpoint than one that was once safe.
type setback struct {
	attempt  *attempt
	from, to int
}

var timeoutKey = regexp.MustCompile(`node_timeout = '(\w+)'`)

// silenceLimit returns how long the site's pilots may be silent.
func (s *Site) silenceLimit() time.Duration { return s.duration(timeoutKey, silenceLimit) }

// duration returns the value of the site's key that matches a pattern, or fallback if the site has no such key.
func (s *Site) duration(key *regexp.Regexp, fallback time.Duration) time.Duration {
	m := key.FindStringSubmatch(strings.Join(s.keys, "\n"))
	if m == nil {
		return fallback
	}
	d, err := time.ParseDuration(m[1])
	check(err)
	return d
}

// follow updates the periods of contact and of silence after a change of the world. The caller holds w.mu.
func (h *history) follow(w *World) {
	present := slices.ContainsFunc(w.runs, func(l *Launch) bool {
		return l.launcher != nil && l.launcher.w != nil && l.launcher.alive() && l.launcher.paused == 0
	})
	present = present && w.Laptop.unplugged == 0
	if !present && !h.away.holds() && len(h.attempts) > 0 {
		h.departure = append(h.departure, time.Now())
	}
	h.away.set(!present)

	for _, p := range w.processes {
		if p.role == wire.RoleLauncher || p.machine.site == nil {
			continue
		}
		diedUnnoticed := p.exited && p.role == wire.RolePilot && p.unreached.holds()
		cutOff := diedUnnoticed || (!p.exited && p.isCutOff(present))
		hubLosesLauncher := p.role == wire.RoleHub && p.paused == 0 && !p.unreached.holds()
		if cutOff && hubLosesLauncher && present {
			h.departure = append(h.departure, time.Now())
		}
		p.unreached.set(cutOff)
		p.saving.set(p.role == wire.RolePilot && p.canSave())
	}

	for _, s := range w.sites {
		isSilent := s.isSilent()
		s.unreached.set(present && isSilent)
		s.noLauncher.set(!present || isSilent)
		s.noteSize()
	}
}

// isSilent reports whether a launcher that is online would get no answer from the site. The caller holds w.mu.
func (s *Site) isSilent() bool {
	isSilent := func(hub *Process) bool { return hub.paused > 0 || !hub.machine.reaches(s.w.Laptop) }
	return (s.Head != nil && !s.Head.reaches(s.w.Laptop)) || slices.ContainsFunc(s.alive(wire.RoleHub), isSilent)
}

// isCutOff reports whether a pilot is silent for a reason that nobody can learn from its scheduler. While the launcher
// is away, only the contact with the site's login host counts. The caller holds w.mu.
func (p *Process) isCutOff(launcherPresent bool) bool {
	m := p.machine
	head := p.machine.site.Head
	if p.job != nil && p.job.suspended > 0 {
		return false
	}
	if head == nil {
		head = m
	}

	isSilent := func(hub *Process) bool { return hub.paused > 0 || !m.reaches(hub.machine) }
	hubIsSilent := slices.ContainsFunc(m.site.alive(wire.RoleHub), isSilent)
	nodeIsOffline := m.unplugged > 0 || !m.reaches(head)
	siteIsOffline := launcherPresent && !head.reaches(p.w.Laptop)
	isOffline := nodeIsOffline || siteIsOffline
	return p.paused > 0 || hubIsSilent || isOffline
}

// noteStart records the start of a program from the given step, and checks that it was due.
func (w *World) noteStart(u unit, pilot *Process, step int) *attempt {
	a := &attempt{unit: u, pilot: pilot, started: time.Now()}
	var earlier, needless, finished []*attempt
	w.update(func() {
		for _, e := range w.history.attempts {
			if e.unit != u || e.superseded {
				continue
			}
			earlier = append(earlier, e)
			wasUnreachable := e.stayedUnreachable() || e.stayedUnreachableFrom(a.site()) || pilot.hasLostContactWith(e.pilot)
			e.released = e.released || !e.finished
			switch {
			case wasUnreachable, w.mayRepeat(e), e.wasStranded(), u.isCancelled(): // the promise allows this repeat
			case e.missedAssignmentOf(a), a.missedAssignmentOf(e):
				w.report.LastMinute++
			case e.finished:
				finished = append(finished, e)
			default:
				needless = append(needless, e)
			}
		}

		a.number = len(w.history.attempts)
		w.history.attempts = append(w.history.attempts, a)
		if w.history.away.current() >= takeOverTime && u.run.isPromisedBy(a.site()) {
			w.report.Protected[Continues] = true
		}
	})
	w.Logf("%s starts at step %d", a, step)

	for _, e := range needless {
		w.breach(Restarts, "%s has started, although nothing had happened to %s", a, e)
	}
	for _, e := range finished {
		w.reportLoss(e, "its program has started again")
	}
	w.locked(func() {
		for _, e := range earlier {
			e.superseded = true
		}
	})

	if u.run.job.Checkpoint && !a.followsKeptData() {
		w.checkStep(a, step)
	}
	return a
}

// mayRepeat reports whether there is a reason other than a silence to start the program of an attempt again. The
// promise [Kept] has further reasons for a finished attempt. The caller holds w.mu.
func (w *World) mayRepeat(a *attempt) bool {
	p := a.pilot
	if !a.finished {
		madeToStop := !a.ended.IsZero() && (!p.doomed.IsZero() || p.isNearWalltime(a.ended))
		isOfStoppedRun := a.run.stoppedAt.After(a.started) || a.run.stoppedUntil.After(a.started)
		if a.failed || madeToStop || isOfStoppedRun {
			return true
		}
	}

	// Such a task may run twice, but its first result remains protected.
	justBefore := func(left time.Time) bool { return left.Sub(a.started).Abs() <= lastMoment }
	if a.run.job.Tasks > 0 && !a.synced && slices.ContainsFunc(w.history.departure, justBefore) {
		w.report.LastMinute++
		return true
	}
	return false
}

// stayedUnreachable reports whether the attempt's pilot or site has been silent for longer than node_timeout before its
// result was delivered. The caller holds w.mu.
func (a *attempt) stayedUnreachable() bool {
	s := a.site()
	silence := max(a.pilot.unreached.longestEndingAfter(a.started), s.unreached.longestEndingAfter(a.started))
	return !a.synced && silence >= s.silenceLimit()-heartbeatGap
}

// hasLostContactWith reports whether p has been cut off for node_timeout, and cannot reach other. If so, p cannot tell
// whether other has finished its tasks, and may repeat them. The caller holds w.mu.
func (p *Process) hasLostContactWith(other *Process) bool {
	return p.unreached.current() >= p.machine.site.silenceLimit()-heartbeatGap && !p.machine.reaches(other.machine)
}

// isNearWalltime reports whether a pilot may stop its programs at time t because its wall time ends.
func (p *Process) isNearWalltime(t time.Time) bool {
	return !p.deadline.IsZero() && p.deadline.Sub(t) < walltimeMargin
}

// wasMadeToLeave reports whether the world or the wall time ends the process. The caller holds w.mu.
func (p *Process) wasMadeToLeave() bool { return !p.doomed.IsZero() || p.isNearWalltime(time.Now()) }

// lostHubSince reports whether the world has ended a hub of the site since t. The caller holds w.mu.
func (w *World) lostHubSince(s *Site, t time.Time) bool {
	return slices.ContainsFunc(w.processes, func(p *Process) bool {
		return p.role == wire.RoleHub && p.machine.site == s && !p.doomed.Before(t)
	})
}

func (w *World) noteEnd(a *attempt, finished bool) {
	w.update(func() {
		a.ended = time.Now()
		a.finished = finished
	})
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

// contents returns the contents of all files at and below the paths.
func contents(paths ...string) []byte {
	return contentsExcept(func(string) bool { return false }, paths...)
}

// contentsExcept is like [contents], but omits the directories for which skip is true.
func contentsExcept(skip func(dir string) bool, paths ...string) (all []byte) {
	for _, top := range paths {
		// Errors mean that a file has just been removed.
		_ = filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
			if err == nil && e.IsDir() && skip(path) {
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

// poweredMachines returns the machines that have power.
func (w *World) poweredMachines() (list []*Machine) {
	w.locked(func() { list = slices.DeleteFunc(slices.Clone(w.machines), func(m *Machine) bool { return m.down }) })
	return list
}

// noteCheckpoints returns the newest checkpoints that the laptop or a running hub has, and remembers them.
func (w *World) noteCheckpoints() map[string]int {
	dirs := []string{w.Laptop.dir}
	for _, hub := range w.find(func(p *Process) bool { return p.role == wire.RoleHub }) {
		dirs = append(dirs, hub.checkpointDirs()...)
	}

	// A stopped task's files are returned as they are. Only a file that the task is known to have completed is a checkpoint.
	isTaskResult := func(dir string) bool {
		return strings.HasPrefix(filepath.Base(dir), "task-") && filepath.Base(filepath.Dir(dir)) != "checkpoints"
	}
	steps := stepsIn(contentsExcept(isTaskResult, dirs...))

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
	if step > 0 {
		w.noteProtected(Checkpoints)
	}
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
	for _, a := range w.resultsIn(contents(paths...)) {
		var first, mayBeLost bool
		w.locked(func() {
			first = !a.synced
			a.synced = true
			if first && time.Since(a.ended) > handOverTime {
				w.report.Protected[Kept] = true
			}
			mayBeLost = a.pilot.killed || w.lostHubSince(a.site(), a.ended)
		})
		if !first || mayBeLost {
			continue
		}

		var atSite []string
		for _, m := range a.site().Machines() {
			atSite = append(atSite, m.dir)
		}
		isOutDir := func(dir string) bool { return dir == a.run.outDir() }
		if !slices.Contains(w.resultsIn(contentsExcept(isOutDir, atSite...)), a) {
			w.breach(Results, "the site has deleted the result of %s before it was synced", a)
		}
	}
}

// checkResults checks the output directory of a job that has ended with [Launch.successStatus].
func (l *Launch) checkResults() {
	w := l.w
	expected := make(map[string]bool)
	w.noteProtected(Results)
	w.await(context.Background(), func() bool { return !l.isHidden })
	for _, u := range l.units() {
		expected[u.name] = true
		var needsNoResult bool
		w.locked(func() { needsNoResult = u.isCancelled() && !u.hasSucceeded() })
		if needsNoResult {
			continue
		}

		found := w.resultsIn(contents(filepath.Join(l.outDir(), u.name)))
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

// checkClean compares the receipt of a run with what is left at the sites.
func (w *World) checkClean(run string) {
	r, err := receipt.Read(w.state(), run)
	check(err)
	w.Sleep(time.Second) // a process that has said goodbye needs a moment to exit

	for _, claim := range r.Sites {
		if (claim.Check != receipt.Clean && claim.Check != receipt.NothingCreated) || len(claim.Unchecked) > 0 {
			continue
		}

		w.noteProtected(Clean)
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
		found := m.glob("*-" + string(session) + "*")
		for _, path := range found {
			left = append(left, filepath.Base(path)+" on "+m.Name)
		}
	}
	return left
}

// checkInterval is the time between two checks for idle slots and idle instances.
const checkInterval = 10 * time.Second

// watch checks the promises that are broken by waiting.
func (w *World) watch() {
	for range time.Tick(checkInterval) {
		w.checkProgress()
		if c := w.cloud(); c != nil {
			c.checkIdle()
		}
	}
}

// checkAtEnd checks the promises that need the whole scenario.
func (w *World) checkAtEnd() {
	var setbacks []setback
	reportsLoss := func(seen record.Warned) bool {
		return seen.Code == record.WarnCheckpointLost || seen.Code == record.WarnInstanceLost
	}
	w.locked(func() {
		setbacks = slices.DeleteFunc(slices.Clone(w.history.setbacks), func(s setback) bool {
			return slices.ContainsFunc(s.attempt.run.warnings, reportsLoss)
		})
	})
	for _, s := range setbacks {
		w.breach(Checkpoints, "%s went back from step %d to step %d without a warning", s.attempt, s.from, s.to)
	}

	if c := w.cloud(); c != nil {
		c.awaitEnd()
	}
	w.checkCancelled()
	w.checkDropped()
	w.checkKept("at the end of the scenario")
}
