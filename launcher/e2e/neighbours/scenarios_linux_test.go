package neighbours_test

import (
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// A scenario makes Zorilla lose its directories at one moment of its work.
type scenario struct {
	name  string
	run   func(*testing.T, play)
	quick []trick // the tricks that TestNeighbour tries
}

// scenarios lists the slowest first.
func scenarios() []scenario {
	return []scenario{
		{"queued-attach", queuedThenAttach, []trick{forgery}},
		{"attach", attachAfterReboot, []trick{forgery}},
		{"run-lease", runAfterLease, []trick{forgery}},
		{"sweep-reboot", sweepAfterReboot, []trick{linksInside}},
		{"gateway-reboot", rebootBehindGateway, nil},
		{"cache-reboot", cacheAfterReboot, []trick{forgery}},
		{"setgid-reboot", setgidAfterReboot, []trick{locked}},
		{"rename-crashed", renameAfterCrash, []trick{forgery}},
		{"rename-running", renameWhileRunning, []trick{forgery}},
		{"queued-asleep", queuedWhileAsleep, []trick{linkedFiles}},
		{"session-lease", sessionAfterLease, []trick{linkToForgery}},
		{"run-sigterm", runAfterSIGTERM, []trick{forgery}},
		{"slow-sigterm", slowRunAfterSIGTERM, []trick{linkToPrivate}},
		{"session-idle", sessionAfterIdleTime, []trick{forgery}},
		{"session-local", localSessionAfterIdleTime, []trick{forgery}},
		{"cache-gc", cacheRemoval, []trick{linkToPrivate}},
		{"attach-held", attachToHeldResults, []trick{forgery}},
		{"attach-local", attachToLocalRun, []trick{forgery}},
		{"gc", gcAfterReboot, []trick{forgery, linksInside}},
		{"gc-local", gcOfLocalRun, []trick{forgery}},
	}
}

// TestNeighbour tries each trick, and nearly each scenario, at least once.
func TestNeighbour(t *testing.T) {
	playAll(t, func(s scenario) []trick { return s.quick })
}

// TestEveryTrick tries all tricks in all scenarios.
func TestEveryTrick(t *testing.T) {
	long.Require(t)
	playAll(t, func(scenario) []trick {
		return []trick{none, forgery, linkToForgery, linkToPrivate, linksInside, linkedFiles, locked}
	})
}

func playAll(t *testing.T, tricks func(scenario) []trick) {
	testbed.Require(t)
	programs := e2e.BuildPrograms(t)

	// The scenarios mostly wait for Zorilla's timers, so more of them run at once than t.Parallel would allow.
	slots := make(chan struct{}, 12)
	var running sync.WaitGroup
	for _, s := range scenarios() {
		for _, trick := range tricks(s) {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(s.name+"/"+string(trick), func(t *testing.T) { s.run(t, play{programs, trick}) })
			})
		}
	}
	running.Wait()
}

// Keys of a site.
const (
	shortLease   = `lease = "10s"`
	withCache    = `cache = "1GB"`
	groupScratch = `scratch = "` + groupDir + `"`
)

// The laptop sleeps for longer than the lease, so the site removes the run's directory.
func runAfterLease(t *testing.T, p play) {
	s := p.atHost(t, shortLease)
	run := s.startRun()

	var wake func()
	s.loseFiles(s.site, func() { wake = s.suspend() })
	wake()
	s.wantRunDone(run)
	s.wantClean()
}

// An administrator ends the hub and the pilot while the laptop is connected.
func runAfterSIGTERM(t *testing.T, p play) {
	s := p.atHost(t)
	run := s.startRun()
	if !s.signal(s.site, "TERM", " agent ") {
		t.Fatal("found no hub or pilot")
	}
	s.wantRunDone(run)
	s.wantClean()
}

// The same happens, but the launcher is too slow to start a new hub before the directory is gone.
func slowRunAfterSIGTERM(t *testing.T, p play) {
	s := p.atHost(t)
	run := s.startRun()

	wake := s.suspend()
	s.loseFiles(s.site, func() { s.signal(s.site, "TERM", " agent ") })
	wake()
	s.wantRunDone(run)
	s.wantClean()
}

// rebootWhileAsleep reboots hosts while the laptop sleeps.
func (s *scene) rebootWhileAsleep(hosts ...*host) {
	s.t.Helper()
	wake := s.suspend()
	for _, h := range hosts {
		s.reboot(h)
	}
	wake()
}

func sweepAfterReboot(t *testing.T, p play) {
	s := p.atHost(t)
	sweep := s.startSweep()
	s.rebootWhileAsleep(s.site)
	s.wantSweepDone(sweep)
	s.wantClean()
}

func rebootBehindGateway(t *testing.T, p play) {
	s := p.behindGateway(t)
	sweep := s.startSweep()
	s.rebootWhileAsleep(s.hosts[1:]...)
	s.wantSweepDone(sweep)
	s.wantClean()
}

// With a cache, the pilot's program is outside the session's directory.
func cacheAfterReboot(t *testing.T, p play) {
	s := p.atHost(t, withCache)
	run := s.startRun()
	s.rebootWhileAsleep(s.site)
	s.wantRunDone(run)

	s.start("gc", "--packages").wantStatus(0)
	s.wantClean()
}

// The cache disappears between two runs, once in a reboot and once through gc.
func cacheRemoval(t *testing.T, p play) {
	s := p.atHost(t, withCache)
	s.wantRunDone(s.startRun())
	s.reboot(s.site)
	s.start("gc", "--packages").wantStatus(0)

	s.wantSweepDone(s.startSweep())
	s.loseFiles(s.site, func() { s.start("gc", "--packages").wantStatus(0) })
	s.wantClean()
}

// New directories inherit the setgid bit of the scratch directory.
func setgidAfterReboot(t *testing.T, p play) {
	s := p.atHost(t, groupScratch)
	run := s.startRun()
	s.rebootWhileAsleep(s.site)
	s.wantRunDone(run)
	s.wantClean()
}

// A group's directory often has no sticky bit, so the neighbour need not wait until a directory disappears. He
// renames it while the host's processes are dead.
func renameAfterCrash(t *testing.T, p play) {
	s := p.atHost(t, groupScratch)
	s.asRoot(s.site, `chmod -t "$1"`, groupDir)
	run := s.startRun()

	wake := s.suspend()
	s.crash(s.site)
	remove := s.rename()
	wake()
	s.wantRunDone(run)

	remove()
	s.wantClean()
}

// He renames it while a task runs, so that the pilot would start the next one in his directory.
func renameWhileRunning(t *testing.T, p play) {
	s := p.atHost(t, groupScratch, shortLease)
	s.asRoot(s.site, `chmod -t "$1"`, groupDir)
	sweep := s.startSweep()

	remove := s.rename()
	s.wantSweepDone(sweep)

	remove()
	s.wantClean()
}

// rename lets the neighbour move alice's directory in groupDir aside, and waits until he has replaced it. Zorilla
// cannot know the new name, so the caller must call remove.
func (s *scene) rename() (remove func()) {
	const moved = groupDir + "/moved"
	s.loseFiles(s.site, func() {
		dir := s.filesOfAlice(s.site)[0]
		s.check(s.site.As("bob", func() error { return os.Rename(dir, moved) }))
	})
	return func() { s.asRoot(s.site, `rm -rf "$1"`, moved) }
}

// startSession starts a session, and a job that waits in it.
func (s *scene) startSession(flags ...string) *command {
	s.start(append([]string{"up", "--site", "there"}, flags...)...).wantStatus(0)
	return s.startRun()
}

// wantSessionUsable checks that the session runs another job, and ends cleanly.
func (s *scene) wantSessionUsable() {
	s.t.Helper()
	s.wantSweepDone(s.start("run", "--session", "default", "--out", "out", "--array", "1-2", "sh", workScript, "{}"))
	s.start("down").wantStatus(0)
	s.wantClean()
}

// The laptop sleeps between two jobs of a session.
func sessionAfterLease(t *testing.T, p play) {
	s := p.atHost(t, shortLease)
	s.wantRunDone(s.startSession())

	var wake func()
	s.loseFiles(s.site, func() { wake = s.suspend() })
	wake()
	s.wantSessionUsable()
}

// Without a hub, the last idle pilot removes the session's directory.
func sessionAfterIdleTime(t *testing.T, p play) { afterIdleTime(p.atHost(t, `hub = "none"`)) }

func localSessionAfterIdleTime(t *testing.T, p play) { afterIdleTime(p.atLocal(t)) }

func afterIdleTime(s *scene) {
	run := s.startSession("--idle", "3s")
	s.loseFiles(s.site, func() { s.wantRunDone(run) })
	s.wantSessionUsable()
}

func attachAfterReboot(t *testing.T, p play) {
	s := p.atHost(t)
	s.startRun().kill()
	s.reboot(s.site)
	s.wantRunDone(s.start("attach"))
	s.wantClean()
}

// The results do not fit on the laptop, so they remain at the site, until it reboots.
func attachToHeldResults(t *testing.T, p play) {
	const small = "/small"
	s := p.atHost(t)
	s.laptop.Scratch(t, small, 1<<20, false)
	run := s.start("run", "--site", "there", "--out", small+"/out", "sh", workScript, "genuine", "2000000")
	s.openGate()
	run.await("the download has failed", func() bool {
		return s.asRoot(s.laptop, `grep -ls ballast "$1"/*/events.jsonl || true`, runsDir) != ""
	})
	s.check(run.cmd.Process.Signal(os.Interrupt))
	run.wantStatus(130)

	s.reboot(s.site)
	s.asRoot(s.laptop, `mount -o remount,size=64m "$1"`, small)
	s.start("attach").wantStatus(3)
	s.asRoot(s.laptop, `cp -a "$1" "$2"`, small, project) // where forged files are searched for
	s.start("gc").wantStatus(0)
	s.wantClean()
}

// The pilot of a local run ends with its launcher, and removes the directory. Nothing is left to attach to.
func attachToLocalRun(t *testing.T, p play) {
	s := p.atLocal(t)
	s.loseFiles(s.site, s.startRun().kill)
	s.start("attach").wantStatus(3)
	s.start("gc").wantStatus(0)
	s.wantClean()
}

func gcAfterReboot(t *testing.T, p play) {
	s := p.atHost(t)
	s.startRun().kill()
	s.reboot(s.site)
	s.wantRemovedByGC()
}

func gcOfLocalRun(t *testing.T, p play) {
	s := p.atLocal(t)
	s.loseFiles(s.site, s.startRun().kill)
	s.wantRemovedByGC()
}

// wantRemovedByGC lets gc remove the only run, with any results.
func (s *scene) wantRemovedByGC() {
	s.t.Helper()
	run := strings.TrimSpace(s.asRoot(s.laptop, `ls "$1"`, runsDir))
	s.start("gc", "--yes", run).wantStatus(0)
	s.wantClean()
}

// The batch job starts after the head node has lost the shared directory. A new launcher then finishes the run.
func queuedThenAttach(t *testing.T, p play) {
	s, cluster := p.atCluster(t)
	run, runJob := s.queueRun(cluster)
	run.kill()
	s.reboot(s.site)
	runJob()
	s.wantRunDone(s.start("attach"))
	s.wantClean()
}

// The same happens while the laptop sleeps.
func queuedWhileAsleep(t *testing.T, p play) {
	s, cluster := p.atCluster(t)
	run, runJob := s.queueRun(cluster)
	wake := s.suspend()
	s.reboot(s.site)
	runJob()
	wake()
	s.wantRunDone(run)
	s.wantClean()
}

// queueRun starts a run whose batch job waits in the queue. The function runJob lets that job start, and waits
// until it has ended.
func (s *scene) queueRun(cluster *testbed.Cluster) (run *command, runJob func()) {
	isQueued := func() bool {
		users := s.asRoot(s.site, "squeue -h -o %u")
		return slices.Contains(strings.Fields(users), "alice")
	}

	free := cluster.Fill(s.t, 10*timeout)
	run = s.start("run", "--site", "there", "--out", ".", "sh", workScript, "genuine")
	run.await("the batch job is queued", isQueued)
	return run, func() {
		free()
		s.await("the batch job has ended", func() bool { return !isQueued() })
	}
}
