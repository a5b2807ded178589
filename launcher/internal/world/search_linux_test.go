package world_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
)

// layouts add a site with two slots.
var layouts = map[string]func(*world.World) *world.Site{
	"gateway":             func(w *world.World) *world.Site { return w.Hosts("lab", 2) },
	"gateway without hub": func(w *world.World) *world.Site { return w.Hosts("lab", 2, "hub = 'none'") },
	"host":                func(w *world.World) *world.Site { return w.Host("lab", 2) },
	"host without hub":    func(w *world.World) *world.Site { return w.Host("lab", 2, "hub = 'none'") },
	"cluster":             func(w *world.World) *world.Site { return w.Cluster("lab", 2) },
	"cluster without hub": func(w *world.World) *world.Site { return w.Cluster("lab", 2, "hub = 'none'") },
}

// A badNight is an absence of the launcher in which the hub of a site ends, and later its pilots.
type badNight struct {
	layout, signal, absence string
	isSweep                 bool
	programs                int
}

func (n badNight) String() string {
	unit := "workers"
	if n.isSweep {
		unit = "tasks"
	}
	return fmt.Sprintf("%s,%d %s,%s,%s", n.layout, n.programs, unit, n.signal, n.absence)
}

// play starts the job. The launcher is away from the time leaveAt until a minute after the pilots have ended.
func (n badNight) play(w *world.World, job world.Job, leaveAt, pilotsLast time.Duration) (*world.Launch, *world.Site) {
	lab := layouts[n.layout](w)
	if n.isSweep {
		job.Tasks = n.programs
	} else {
		job.Workers = n.programs
	}
	l := w.Start(job)
	l.AwaitStarts(n.programs)
	w.Sleep(leaveAt)

	end := signals[n.signal]
	for _, hub := range lab.Hubs() {
		time.AfterFunc(15*second, func() { end(hub) })
	}
	for _, pilot := range lab.Pilots() {
		time.AfterFunc(pilotsLast, func() { end(pilot) })
	}
	absences[n.absence](w, l, pilotsLast+minute)
	return l, lab
}

// badNights have each layout with both kinds of job, both signals and several absences.
var badNights = []badNight{
	{"gateway", "SIGKILL", "asleep", false, 2},
	{"gateway", "SIGTERM", "killed", false, 1},
	{"gateway", "SIGTERM", "offline", true, 2},
	{"gateway without hub", "SIGTERM", "asleep", false, 1},
	{"gateway without hub", "SIGKILL", "killed", false, 2},
	{"gateway without hub", "SIGKILL", "offline", true, 1},
	{"host", "SIGTERM", "asleep", false, 2},
	{"host", "SIGKILL", "killed", true, 2},
	{"host without hub", "SIGKILL", "asleep", true, 1},
	{"host without hub", "SIGTERM", "killed", false, 2},
	{"host without hub", "SIGKILL", "offline", false, 1},
	{"cluster", "SIGKILL", "asleep", false, 2},
	{"cluster", "SIGTERM", "killed", true, 1},
	{"cluster without hub", "SIGKILL", "asleep", false, 2},
	{"cluster without hub", "SIGTERM", "killed", true, 2},
}

// playNights plays a story in each of the nights. All but the first count as costly.
func playNights(t *testing.T, nights []badNight, story func(*world.World, badNight)) {
	for i, n := range nights {
		run := runCostly
		if i == 0 {
			run = runLong
		}
		t.Run(n.String(), func(t *testing.T) { run(t, func(w *world.World) { story(w, n) }) })
	}
}

// The programs finish after the hub has ended. They do not run again.
func TestWorkOutlivesPilotWithoutHub(t *testing.T) {
	playNights(t, badNights, func(w *world.World, n badNight) {
		l, lab := n.play(w, world.Job{Takes: minute}, 15*second, 90*second)
		l.Succeeds()
		w.Require(l.Starts() == n.programs, "%d programs have started %d times", n.programs, l.Starts())
		requireClean(w, l, lab)
	})
}

// The programs save three checkpoints after the hub has ended. They continue from the newest one.
func TestCheckpointOutlivesPilotWithoutHub(t *testing.T) {
	const step = 30 * second
	playNights(t, badNights, func(w *world.World, n badNight) {
		l, lab := n.play(w, world.Job{Takes: 10 * step, Checkpoint: true}, step+10*second, 4*step)
		l.AwaitStarts(2 * n.programs)
		w.Sleep(5*step + step/2)
		w.Require(l.Finishes() == n.programs, "a program has continued from an older checkpoint than the fifth")
		l.Succeeds()
		requireClean(w, l, lab)
	})
}

// Only one of two pilots ends at night. The other one is idle when the launcher returns, and does not get the lost task.
func TestOtherPilotAwaitsSearch(t *testing.T) {
	world.Run(t, func(w *world.World) {
		lab := w.Hosts("lab", 2, "hub = 'none'")
		l := w.Start(world.Job{Tasks: 2, Takes: 20 * second})
		l.AwaitStarts(2)
		w.Sleep(5 * second)

		time.AfterFunc(30*second, l.Pilot(1).Kill)
		w.CloseLaptop(minute)
		l.Succeeds()
		w.Require(l.Starts() == 2, "two tasks have started %d times", l.Starts())
		requireClean(w, l, lab)
	})
}

// A host that cannot be searched delays the replacement of its program by at most a minute.
func TestSearchOfUnreachableHostIsLimited(t *testing.T) {
	for name, job := range map[string]world.Job{"sweep": {Tasks: 1, Takes: 5 * minute}, "gang": {Workers: 1, Takes: 5 * minute}} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				w.Hosts("lab", 2)
				l := w.Start(job)
				l.AwaitStarts(1)
				w.Sleep(10 * second)

				pilot := l.Pilot(1)
				pilot.Kill()
				go pilot.Machine().Freeze(3 * minute)
				w.Sleep(80 * second)
				w.Require(l.Starts() == 2, "the program has not started again")
				l.Succeeds()
			})
		})
	}
}

// The collector of the first night is still running when the next pilot leaves a checkpoint.
func TestRunningHubFindsCheckpointOfPilot(t *testing.T) {
	const step = 30 * second
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1, "hub = 'none'")
		l := w.Start(world.Job{Tasks: 1, Takes: 10 * step, Checkpoint: true})
		for night := 1; night <= 2; night++ {
			l.AwaitStarts(night)
			w.Sleep(10 * second)
			time.AfterFunc(3*step, l.Pilot(night).Kill)
			w.CloseLaptop(4 * step)
		}

		l.AwaitStarts(3)
		w.Sleep(4*step + step/2)
		w.Require(l.Finishes() == 1, "the task has continued from an older checkpoint than the sixth")
		l.Succeeds()
		requireClean(w, l, lab)
	})
}

// A pilot removes the records of a program that has succeeded, during the night or after it.
func TestPilotLeavesNoCheckpoint(t *testing.T) {
	for _, night := range []time.Duration{90 * second, 3 * minute} {
		t.Run(night.String(), func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := w.Host("lab", 1, "hub = 'none'")
				l := w.Start(world.Job{Tasks: 1, Takes: 2 * minute, Checkpoint: true})
				l.AwaitStarts(1)
				w.Sleep(10 * second)
				w.CloseLaptop(night)
				l.Succeeds()
				requireClean(w, l, lab)
			})
		})
	}
}

// The pilots of a site without a hub die after their launcher, and leave no record. The site shows that they are gone.
func TestAttachReplacesDeadPilotWithoutHub(t *testing.T) {
	for _, layout := range []string{"host without hub", "gateway without hub", "cluster without hub"} {
		t.Run(layout, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := layouts[layout](w)
				l := w.Start(world.Job{Workers: 2, Takes: 2 * minute})
				l.AwaitStarts(2)
				w.Sleep(30 * second)
				l.Launcher().Kill()
				for _, pilot := range lab.Pilots() {
					pilot.Kill()
				}
				w.Sleep(minute)

				began := time.Now()
				l.Attach()
				l.Succeeds()
				w.Require(time.Since(began) < 4*minute, "attach has taken %v for workers of 2m", time.Since(began))
			})
		})
	}
}

// The pilots wait in the queue for longer than an unused directory lasts elsewhere.
func TestClusterWithoutHubOutlastsQueue(t *testing.T) {
	runLong(t, func(w *world.World) {
		das := w.Cluster("das", 1, "hub = 'none'")
		go das.Occupy(15 * minute)
		l := w.Start(world.Job{Tasks: 1, Takes: minute})
		l.AwaitStarts(1)
		w.Sleep(10 * second)

		time.AfterFunc(2*minute, l.Pilot(1).Kill)
		w.CloseLaptop(3 * minute)
		l.Succeeds()
		w.Require(l.Starts() == 1, "the task has started %d times", l.Starts())
		requireClean(w, l, das)
	})
}

// The launcher cannot sync a result, so its pilot stops offering it before a hub has a copy.
func TestAttachFindsResultThatLivingPilotHasLeft(t *testing.T) {
	runLong(t, func(w *world.World) {
		lab := w.Host("lab", 1)
		l := w.Start(world.Job{Tasks: 3, Takes: 2 * minute})
		l.AwaitReady(lab)
		w.Sleep(2*minute - 2*second)
		w.Laptop.FailSync(1)
		l.AwaitFinishes(1)
		w.Sleep(second)
		lab.AwaitHub().Kill()
		w.Sleep(30 * second)
		l.Launcher().Kill()

		w.Sleep(minute)
		l.Attach()
		l.Succeeds()
		w.Require(l.Starts() == 3, "three tasks have started %d times", l.Starts())
		requireClean(w, l, lab)
	})
}

// The hub dies at night, and later the pilot of the other instance. That instance has the only copy of a result.
func TestInstanceOfDeadPilotIsSearched(t *testing.T) {
	for _, absence := range []string{"asleep", "killed"} {
		t.Run(absence, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sweep, sky := strandResult(w, absence)
				sweep.Succeeds()
				w.Require(sweep.Starts() == 2, "%d starts", sweep.Starts())
				requireClean(w, sweep, sky)
			})
		})
	}
}

// The instance must outlast a search that takes minutes.
func TestSearchOfInstanceIsDisturbed(t *testing.T) {
	for name, disturb := range map[string]func(*world.World, *world.Site){
		"slow logins": func(w *world.World, sky *world.Site) {
			w.Sleep(20 * second)
			sky.SlowDown(world.Slowness{Login: 35 * second})
		},
		"offline for longer than the site's timeout": func(w *world.World, sky *world.Site) {
			sky.SlowDown(world.Slowness{Login: second})
			w.Sleep(32500 * time.Millisecond)
			w.Laptop.Disconnect(11 * minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				sweep, sky := strandResult(w, "asleep")
				disturb(w, sky)
				sweep.Succeeds()
				w.Require(sweep.Finishes() == 2, "%d programs have finished", sweep.Finishes())
			})
		})
	}
}

// An instance that never answers the search is not paid for until its lifetime ends.
func TestSilentInstanceIsGivenUp(t *testing.T) {
	runCostly(t, func(w *world.World) {
		sky := w.Cloud("sky", 200*iaas.Dollar, "node_timeout = '1m'")
		sweep := w.Start(world.Job{Tasks: 2, Takes: 6 * minute})
		sweep.AwaitRented()
		sweep.AwaitStarts(2)
		sweep.AwaitReady(sky)

		hub := sky.AwaitHub()
		hub.Kill()
		w.Sleep(30 * second)
		for _, pilot := range sky.Pilots() {
			if pilot.Machine() != hub.Machine() {
				go pilot.Machine().Disconnect(10 * minute)
				w.Sleep(4 * minute)
				w.Require(len(pilot.Machine().Processes()) == 0, "the silent instance still runs")
			}
		}
		sweep.Succeeds()
	})
}

// strandResult kills a cloud's hub while the launcher is away, and later the pilot of the other instance. That
// instance has the only copy of a result when the launcher is back.
func strandResult(w *world.World, absence string) (sweep *world.Launch, sky *world.Site) {
	sky = w.Cloud("sky", 200*iaas.Dollar)
	sweep = w.Start(world.Job{Tasks: 2, Takes: 2 * minute})
	sweep.AwaitRented()
	sweep.AwaitStarts(2)
	sweep.AwaitReady(sky)

	hub := sky.AwaitHub()
	time.AfterFunc(minute, hub.Kill)
	for _, pilot := range sky.Pilots() {
		if pilot.Machine() != hub.Machine() {
			time.AfterFunc(3*minute, pilot.Kill)
		}
	}

	absences[absence](w, sweep, 5*minute)
	return sweep, sky
}
