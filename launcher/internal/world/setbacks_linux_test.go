package world_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/world"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The programs of this file save a checkpoint every tenth. The launcher leaves after the first one.
const tenth = 30 * second

// unkeptLayouts add a site whose pilots have disks that end with their batch jobs or instances.
var unkeptLayouts = map[string]func(*world.World) *world.Site{
	"instances":                    func(w *world.World) *world.Site { return w.Cloud("lab", 200*iaas.Dollar, "pilots = 2") },
	"unshared cluster":             func(w *world.World) *world.Site { return w.Cluster("lab", 2, "shared = 'none'") },
	"unshared cluster without hub": func(w *world.World) *world.Site { return w.Cluster("lab", 2, "shared = 'none'", "hub = 'none'") },
}

// startWithoutHub starts the programs of a night, and kills the site's hub when that has their second checkpoints.
func (n badNight) startWithoutHub(w *world.World, job world.Job) (*world.Launch, *world.Site) {
	add := layouts[n.layout]
	if add == nil {
		add = unkeptLayouts[n.layout]
	}
	lab := add(w)

	job.Takes = 10 * tenth
	job.Checkpoint = true
	if n.isSweep {
		job.Tasks = n.programs
	} else {
		job.Workers = n.programs
	}
	l := w.Start(job)
	l.AwaitStarts(n.programs)
	w.Sleep(tenth + 15*second)

	for _, hub := range lab.Hubs() {
		time.AfterFunc(tenth, hub.Kill)
	}
	return l, lab
}

var failingNights = []badNight{
	{"host without hub", "exit", "asleep", true, 1},
	{"host without hub", "exit", "offline", false, 1},
	{"gateway without hub", "exit", "killed", true, 2},
	{"gateway", "exit", "asleep", false, 2},
	{"gateway", "exit", "offline", true, 2},
	{"cluster without hub", "exit", "asleep", true, 1},
	{"unshared cluster", "exit", "asleep", true, 1},
	{"instances", "exit", "asleep", true, 1},
	{"instances", "exit", "offline", true, 2},
}

// requireFifthCheckpoint requires that the second start of each program needs only half of its time.
func requireFifthCheckpoint(w *world.World, l *world.Launch, n badNight) {
	l.AwaitStarts(2 * n.programs)
	w.Sleep(5*tenth + tenth/2)
	w.Require(l.Finishes() == n.programs, "a program has continued from an older checkpoint than the fifth")
	l.Succeeds()
}

// The programs fail after their fifth checkpoint, which only their pilots have. They continue from it.
func TestRetryGetsCheckpointOfPilot(t *testing.T) {
	playNights(t, failingNights, func(w *world.World, n badNight) {
		l, lab := n.startWithoutHub(w, world.Job{FailsAt: 6, Edit: func(s *workload.Spec) { s.Retries = 1 }})
		absences[n.absence](w, l, 8*tenth)
		requireFifthCheckpoint(w, l, n)
		requireClean(w, l, lab)
	})
}

// Without a retry, the run ends as soon as the launcher is back. It leaves the fifth checkpoint for a rerun.
func TestRerunGetsCheckpointOfPilot(t *testing.T) {
	nights := slices.DeleteFunc(slices.Clone(failingNights), func(n badNight) bool { return !n.isSweep })
	playNights(t, nights, func(w *world.World, n badNight) {
		l, lab := n.startWithoutHub(w, world.Job{FailsAt: 6})
		absences[n.absence](w, l, 8*tenth)
		l.Wait()
		requireClean(w, l, lab)

		l.Rerun()
		requireFifthCheckpoint(w, l, n)
	})
}

// The pilots of instances end after their fifth checkpoint, which no hub has. Their programs continue from it.
func TestCheckpointOutlivesPilotOfInstance(t *testing.T) {
	nights := []badNight{
		{"instances", "SIGKILL", "asleep", false, 2},
		{"instances", "SIGTERM", "offline", true, 2},
		{"instances", "SIGKILL", "killed", true, 2},
		{"instances", "SIGTERM", "killed", false, 1},
	}
	playNights(t, nights, func(w *world.World, n badNight) {
		l, lab := n.startWithoutHub(w, world.Job{})
		for _, pilot := range lab.Pilots() {
			time.AfterFunc(4*tenth, func() { signals[n.signal](pilot) })
		}
		absences[n.absence](w, l, 6*tenth)
		requireFifthCheckpoint(w, l, n)
		requireClean(w, l, lab)
	})
}

// A pilot ends with the only copy of its newest checkpoints. The run says so.
func TestCheckpointLostWithPilotIsReported(t *testing.T) {
	nights := []badNight{
		{"unshared cluster", "SIGKILL", "offline", true, 1},
		{"unshared cluster", "SIGTERM", "killed", false, 1},
		{"unshared cluster without hub", "SIGTERM", "asleep", false, 1},
		{"unshared cluster without hub", "SIGKILL", "offline", true, 1},
		{"unshared cluster without hub", "SIGKILL", "killed", true, 1},
	}
	playNights(t, nights, func(w *world.World, n badNight) {
		l, lab := n.startWithoutHub(w, world.Job{})
		for _, pilot := range lab.Pilots() {
			time.AfterFunc(4*tenth, func() { signals[n.signal](pilot) })
		}
		absences[n.absence](w, l, 6*tenth)
		l.Succeeds()
		w.Require(l.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoints")
	})
}

// The same holds for an instance that ends after the site's hub.
func TestCheckpointLostWithInstanceIsReported(t *testing.T) {
	runLong(t, func(w *world.World) {
		l, _ := badNight{layout: "instances", programs: 1}.startWithoutHub(w, world.Job{})
		time.AfterFunc(2*tenth, l.Pilot(1).Machine().Reclaim)
		w.CloseLaptop(8 * tenth)
		l.Succeeds()
		w.Require(l.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoints")
	})
}

// The same holds for a host whose disk is emptied.
func TestCheckpointLostWithHostIsReported(t *testing.T) {
	runLong(t, func(w *world.World) {
		l, _ := badNight{layout: "host without hub", programs: 1}.startWithoutHub(w, world.Job{})
		pilot := l.Pilot(1)
		time.AfterFunc(4*tenth, func() {
			pilot.Kill()
			pilot.Machine().Wipe()
		})
		w.CloseLaptop(6 * tenth)
		l.Succeeds()
		w.Require(l.Warned(record.WarnCheckpointLost), "the run has not mentioned the checkpoints")
	})
}

// The hub outlives the pilot, so the site has lost nothing.
func TestHubPreventsLossOfCheckpoint(t *testing.T) {
	for name, leave := range absences {
		t.Run(name, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				das := w.Cluster("das", 1, "shared = 'none'")
				l := w.Start(world.Job{Takes: 10 * tenth, Checkpoint: true})
				l.AwaitReady(das)
				time.AfterFunc(4*tenth, l.Pilot(1).Kill)
				leave(w, l, 6*tenth)
				l.Succeeds()
				w.Require(!l.Warned(record.WarnCheckpointLost), "the run has reported a loss")
			})
		})
	}
}

// The launcher is killed and comes back, and no pilot ends. The run reports no loss.
func TestAttachReportsNoLossOfCheckpoint(t *testing.T) {
	runCostly(t, func(w *world.World) {
		w.Cluster("lab", 1, "shared = 'none'", "hub = 'none'")
		l := w.Start(world.Job{Tasks: 3, Takes: 10 * tenth, Checkpoint: true})
		l.AwaitStarts(1)
		w.Sleep(2 * tenth)

		absences["killed"](w, l, 20*second)
		l.Succeeds()
		w.Require(l.Starts() == 3, "%d starts for 3 tasks", l.Starts())
		w.Require(!l.Warned(record.WarnCheckpointLost), "the run has reported a loss: %v", l.Warnings())
	})
}

// A task fails at night, and the output directory cannot take its checkpoint in the morning. The site keeps it.
func TestFullLaptopLeavesCheckpointAtSite(t *testing.T) {
	for _, layout := range []string{"host without hub", "host", "cluster"} {
		t.Run(layout, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				layouts[layout](w)
				l := w.Start(world.Job{Tasks: 1, Takes: 10 * tenth, Checkpoint: true, FailsAt: 6})
				l.AwaitStarts(1)
				w.Sleep(tenth + 15*second)

				time.AfterFunc(minute, func() { w.Laptop.SetDiskFull(true) })
				time.AfterFunc(8*tenth+20*second, func() { w.Laptop.SetDiskFull(false) })
				w.CloseLaptop(8 * tenth)
				l.Wait()
				w.Sleep(minute)
				l.Fetch()
				l.Rerun()
				requireFifthCheckpoint(w, l, badNight{programs: 1})
			})
		})
	}
}

// The results of a failed sweep are stored, and only its checkpoint cannot be written. The site keeps that too.
func TestUnwrittenCheckpointStaysAtSite(t *testing.T) {
	for _, layout := range []string{"host without hub", "host", "cluster"} {
		t.Run(layout, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				lab := layouts[layout](w)
				l := w.Start(world.Job{Tasks: 1, Takes: 10 * tenth, Checkpoint: true, FailsAt: 6})
				l.AwaitStarts(1)
				w.Laptop.RefuseCheckpoints(true)

				w.Sleep(tenth + 15*second)
				w.CloseLaptop(8 * tenth)
				l.Wait()
				w.Laptop.RefuseCheckpoints(false)
				l.Fetch()
				requireClean(w, l, lab)

				l.Rerun()
				requireFifthCheckpoint(w, l, badNight{programs: 1})
			})
		})
	}
}

// The same holds for a task that fails while the launcher is present, and no hub has its checkpoint.
func TestPilotRetainsUnwrittenCheckpoint(t *testing.T) {
	for _, layout := range []string{"host without hub", "cluster without hub"} {
		t.Run(layout, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				lab := layouts[layout](w)
				l := w.Start(world.Job{Tasks: 1, Takes: 10 * tenth, Checkpoint: true, FailsAt: 6})
				l.AwaitStarts(1)
				w.Laptop.RefuseCheckpoints(true)
				l.Wait()

				w.Laptop.RefuseCheckpoints(false)
				l.Fetch()
				requireClean(w, l, lab)
				l.Rerun()
				requireFifthCheckpoint(w, l, badNight{programs: 1})
			})
		})
	}
}

// A session releases the checkpoints of a job that has ended, but not one that the output directory lacks.
func TestSessionLeavesUnwrittenCheckpoint(t *testing.T) {
	for _, layout := range []string{"host without hub", "host"} {
		t.Run(layout, func(t *testing.T) {
			runLong(t, func(w *world.World) {
				layouts[layout](w)
				s := w.Up(1)
				l := s.Start(world.Job{Tasks: 1, Takes: 10 * tenth, Checkpoint: true, FailsAt: 6})
				l.AwaitStarts(1)
				w.Laptop.RefuseCheckpoints(true)

				w.Sleep(tenth + 15*second)
				w.CloseLaptop(8 * tenth)
				w.Require(l.Wait().Resumable, "the run has not recommended attach")
				w.Sleep(minute)
				s.Down()

				w.Laptop.RefuseCheckpoints(false)
				l.Fetch()
				l.Rerun()
				requireFifthCheckpoint(w, l, badNight{programs: 1})
			})
		})
	}
}

// A job of a session is stopped while its pilot is out of contact, after its task has failed. The pilot leaves when it
// has been idle for the session's usual time.
func TestPilotWithCheckpointOfEndedJobLeaves(t *testing.T) {
	for name, checkpoint := range map[string]bool{"checkpoint": true, "none": false} {
		t.Run(name, func(t *testing.T) {
			runCostly(t, func(w *world.World) {
				das := w.Cluster("das", 1, "walltime = '8h'")
				s := w.Up(1)
				l := s.Start(world.Job{Tasks: 1, Takes: 10 * tenth, Checkpoint: checkpoint, FailsAt: 4})
				l.AwaitStarts(1)
				w.Sleep(tenth + 15*second)

				go w.Laptop.Disconnect(3 * minute)
				das.AwaitHub().Kill()
				w.Sleep(4 * tenth)
				l.Interrupt()
				l.Wait()
				w.Sleep(time.Hour)
				w.Require(len(das.Pilots()) == 0, "the idle pilot still has its allocation")
				s.Down()
			})
		})
	}
}
