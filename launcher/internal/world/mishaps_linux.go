package world

import "github.com/zorilla-grid/zorilla/staging/disk"

// The traps of a machine are faults that wait for an operation. Each occurs once.
type traps struct{ upload, start bool }

// springs reports whether a trap is set, and removes it.
func (m *Machine) springs(trap *bool) (set bool) {
	m.w.locked(func() { set, *trap = *trap, false })
	return set
}

// BreakNextUpload breaks the login over which the pilot is next uploaded to the machine.
func (m *Machine) BreakNextUpload() {
	m.w.Logf("FAULT the next upload to %s breaks its login", m.Name)
	m.w.locked(func() { m.traps.upload = true })
}

// KillNextAgent kills the machine's next hub or pilot before it has opened its socket.
func (m *Machine) KillNextAgent() {
	m.w.Logf("FAULT the next hub or pilot on %s is killed at its start", m.Name)
	m.w.locked(func() { m.traps.start = true })
}

// Wipe kills the user's processes on the machine, and empties its scratch space. Logins survive.
func (m *Machine) Wipe() {
	m.w.Logf("FAULT %s is wiped", m.Name)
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
	m.w.Logf("FAULT %s is terminated", m.Name)
	m.site.cloud.terminate(m.site.cloud.instanceOf(m), byWorld, "somebody else has terminated it")
}

// SetDiskFull makes the machine unable to sync results or to start programs, or ends that fault.
func (m *Machine) SetDiskFull(full bool) {
	m.w.Logf("FAULT the disk of %s is full: %v", m.Name, full)
	m.diskFull.Store(full)
}
