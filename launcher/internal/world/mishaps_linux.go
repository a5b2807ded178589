package world

import (
	"errors"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The traps of a machine are faults that wait for an operation. Each occurs once.
type traps struct{ upload, start bool }

// springs reports whether a trap is set, and removes it.
func (m *Machine) springs(trap *bool) (set bool) {
	m.w.locked(func() {
		set = *trap
		*trap = false
	})
	return set
}

// BreakNextUpload breaks the login over which the pilot is next uploaded to the machine.
func (m *Machine) BreakNextUpload() {
	m.w.logFault("the next upload to %s breaks its login", m.Name)
	m.w.locked(func() { m.traps.upload = true })
}

// KillNextAgent kills the machine's next hub or pilot before it has opened its socket.
func (m *Machine) KillNextAgent() {
	m.w.logFault("the next hub or pilot on %s is killed at its start", m.Name)
	m.w.locked(func() { m.traps.start = true })
}

// Wipe kills the user's processes on the machine, and empties its scratch space. Logins survive.
func (m *Machine) Wipe() {
	m.w.logFault("%s is wiped", m.Name)
	m.w.noteDestruction(m, m.sharedBases()...)
	victims := m.Processes()

	// No process may be replaced before the files of all are gone.
	m.w.update(func() { m.unplugged++ })
	for _, p := range victims {
		p.kill(byWorld, withHelpers)
	}
	check(disk.Remove(m.base()))
	m.w.update(func() { m.unplugged-- })
}

// Terminate ends an instance without a notice.
func (m *Machine) Terminate() {
	m.w.logFault("%s is terminated", m.Name)
	m.site.cloud.terminate(m.site.cloud.instanceOf(m), byWorld, "somebody else has terminated it")
}

// SetDiskFull makes the machine unable to sync results or to start programs, or ends that fault.
func (m *Machine) SetDiskFull(full bool) {
	m.w.logFault("the disk of %s is full: %v", m.Name, full)
	m.diskFull.Store(full)
}

// RefuseCheckpoints makes the machine unable to sync the checkpoints of an output directory, or ends that fault. Results
// still fit.
func (m *Machine) RefuseCheckpoints(refuse bool) {
	m.w.logFault("the disk of %s refuses checkpoints: %v", m.Name, refuse)
	m.refusesCheckpoints.Store(refuse)
}

// FailSync makes the machine's nth next sync fail, counting from 1.
func (m *Machine) FailSync(n int) {
	m.w.logFault("sync number %d on %s will fail", n, m.Name)
	m.untilBadSync.Store(int32(n))
}

// HideOutput makes all writes below the job's output directory fail, as when its file system is unavailable.
// It does nothing unless that directory exists.
func (l *Launch) HideOutput(d time.Duration) {
	dir := l.outDir()
	hidden := l.outDir() + ".hidden"
	l.w.settle()
	if _, err := os.Stat(hidden); err == nil || os.Rename(dir, hidden) != nil {
		return
	}

	check(os.Symlink(dir, dir)) // any path through this link fails with ELOOP
	l.w.during(d, "the output directory is unavailable", func(n int) {
		l.isHidden = n > 0
		l.w.history.diskFailed = time.Now()

		// A kill of the launcher restores the disk as it was at that moment, which may be without the link.
		if _, err := os.Readlink(dir); err == nil && !l.isHidden {
			check(errors.Join(os.Remove(dir), os.Rename(hidden, dir)))
		}
	})
}
