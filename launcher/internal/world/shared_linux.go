package world

import (
	"path/filepath"
	"slices"
	"syscall"

	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A cluster's head node exports two file systems to the compute nodes: the home directory, and /shared. Both survive
// [Machine.Wipe], and are destroyed with the head node.

// A Home is the state of the user's home directory at a cluster.
type Home int

// The states of a home directory.
const (
	HomeShared   Home = iota // all hosts can write to it
	HomeReadOnly             // no host can create a directory there
	HomeHidden               // the compute nodes do not have it
	HomeFull                 // the user's quota is used up, so hubs and pilots cannot sync a file there
	HomeHangs                // its server does not answer, so their syncs block
)

// SetHome changes the state of a cluster's home directory. [HomeReadOnly] and [HomeHidden] affect only later probes
// and pilots.
func (s *Site) SetHome(h Home) { s.w.update(func() { s.home = h }) }

func (s *Site) hasHome(h Home) (has bool) {
	s.w.locked(func() { has = s.home == h })
	return has
}

// syncHome applies [HomeFull] and [HomeHangs] to a sync.
func (p *Process) syncHome(paths []string) error {
	s := p.machine.site
	isInHome := func(path string) bool { return disk.IsInside(s.Head.homeDir(), path) }
	if s == nil || s.queue == nil {
		return nil
	}
	if !slices.ContainsFunc(paths, isInHome) {
		return nil
	}

	if s.hasHome(HomeHangs) {
		s.w.await(p.ctx, func() bool { return s.home != HomeHangs })
	}
	if !s.hasHome(HomeFull) {
		return nil
	}
	s.w.locked(func() { s.refused++ })
	return syscall.EDQUOT
}

// OwnRecords returns the number of records of results in the machine's scratch space.
func (m *Machine) OwnRecords() int {
	records, _ := filepath.Glob(filepath.Join(m.base(), "*", held.DirPrefix+"*", held.RecordPrefix+"*")) // the pattern is valid
	return len(records)
}

// RefusedWrites returns how many syncs have failed because of [HomeFull].
func (s *Site) RefusedWrites() (n int) {
	s.w.locked(func() { n = s.refused })
	return n
}

func (m *Machine) homeDir() string { return filepath.Join(m.dir, "home") }

// baseIn returns the user's directory in a place that a probe names. Every place but the exported ones stands for the
// machine's scratch space.
func (m *Machine) baseIn(place string) string {
	switch place {
	case m.homeDir():
		return filepath.Join(place, filepath.Base(m.base()))
	case "/shared":
		return filepath.Join(m.dir, place, filepath.Base(m.base()))
	}
	return m.base()
}

// sharedBases returns the user's directories on the machine's exported file systems.
func (m *Machine) sharedBases() []string { return []string{m.baseIn(m.homeDir()), m.baseIn("/shared")} }

// glob returns the files that match a pattern in any of the user's directories on the machine.
func (m *Machine) glob(pattern ...string) (found []string) {
	for _, base := range append(m.sharedBases(), m.base()) {
		matches, _ := filepath.Glob(filepath.Join(slices.Insert(pattern, 0, base)...)) // the patterns are valid
		found = append(found, matches...)
	}
	return found
}
