package record

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/launcher/record/programs"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// This file decides which build of the command may continue a run. Only the build that has started the hubs and pilots
// can talk to them. Any later build can download the results that wait on a host after those have exited.

// programsOf returns the store of the state directory that has the run's directory at path.
func programsOf(path string) programs.Store {
	return programs.Store(filepath.Join(filepath.Dir(filepath.Dir(path)), "programs"))
}

// SetProgram makes h name this program, which has the given version. A program of the Go API has no version. It cannot
// be executed for another command, so it gets no build either.
func (h *Header) SetProgram(version string) {
	h.Version = version
	h.Build = ""
	if version != "" {
		h.Build, _ = programs.Build() // without it, the run counts as one of a release that kept no copy
	}
}

// HasOtherBuild reports whether the launcher was another build of the command than this program.
func (h Header) HasOtherBuild() bool {
	if h.Version == "" {
		return false
	}
	own, _ := programs.Build()
	return h.Build != own
}

// A programKeeper tracks the copies of this program that a [Dir] has requested.
type programKeeper struct {
	mu     sync.Mutex
	copies []*programs.Copy
}

func (k *programKeeper) list() []*programs.Copy {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.copies)
}

// KeepProgram calls [programs.Store.Keep] for a run that uses a remote site. It does nothing for a program of the Go
// API. It is safe for concurrent use.
func (d *Dir) KeepProgram(companions []string, failed func(error)) {
	if d.Ledger.Header().Build == "" {
		return
	}
	d.keeper.mu.Lock()
	defer d.keeper.mu.Unlock()
	d.keeper.copies = append(d.keeper.copies, programsOf(d.Path).Keep(d.Name, companions, failed))
}

// HasKeptProgram hurries the work of [Dir.KeepProgram], and reports whether it has ended. It does not block.
func (d *Dir) HasKeptProgram() bool {
	return !slices.ContainsFunc(d.keeper.list(), func(c *programs.Copy) bool { return !c.IsDone() })
}

// finishProgram completes the work of [Dir.KeepProgram] if the run leaves something behind, and otherwise cancels it.
func (d *Dir) finishProgram() {
	for _, c := range d.keeper.list() {
		if leavesWork(d.Path, d.Ledger) {
			c.Wait()
		}
		c.Cancel()
	}
}

// leavesWork reports whether "zorilla attach" or "zorilla gc" has something to do for the run with the directory path.
func leavesWork(path string, l *Ledger) bool {
	_, err := os.Lstat(filepath.Join(path, keysName))
	return err == nil || slices.ContainsFunc(l.Open(), Resource.Leftover)
}

// prunePrograms removes the copies of the command that none of the runs in runsDir needs. It ignores errors, because
// the end of the next run tries again.
func prunePrograms(runsDir string) {
	_ = programsOf(filepath.Join(runsDir, "run")).Prune(func(run string) bool {
		path := filepath.Join(runsDir, run)
		if held, _ := filelock.Held(filepath.Join(path, lockName)); held {
			return true
		}
		l, err := ReadLedger(filepath.Join(path, ledgerName))
		if err != nil {
			return !errors.Is(err, fs.ErrNotExist)
		}
		return leavesWork(path, l)
	})
}

// PrunePrograms removes the copies of the command that no run needs.
func (s *State) PrunePrograms() { prunePrograms(s.dir) }

// owner reads the run whose ledger lists the resources of r. It reads only the state directory, because the header of
// r may come from an output directory.
func (r RunInfo) owner() RunInfo {
	name := filepath.Base(r.Owner())
	return readRun(name, filepath.Join(filepath.Dir(r.Path), name))
}

// KeptProgram returns the path of the command that has started the run, if that is another build and the state
// directory has a copy. Otherwise it returns "".
func (r RunInfo) KeptProgram() string {
	owner := r.owner()
	if !owner.HasOtherBuild() {
		return ""
	}
	return programsOf(owner.Path).Find(owner.Build, owner.Run)
}

// KeptProgramPath returns the place of [RunInfo.KeptProgram], whether or not it exists. It returns "" if the run's
// release has kept no copy.
func (r RunInfo) KeptProgramPath() string {
	owner := r.owner()
	if owner.Build == "" {
		return ""
	}
	return programsOf(owner.Path).Command(owner.Build)
}

// NeededVersion returns the version that must be installed to get the results of a run that has no launcher. It returns
// "" if the run waits for nothing, or this program can get them, with or without [RunInfo.KeptProgram].
func (r RunInfo) NeededVersion() string {
	if r.Running || !r.HasOtherBuild() {
		return ""
	}

	keys, err := ReadKeys(filepath.Join(filepath.Dir(r.Path), filepath.Base(r.Owner())))
	hasUnreadKeys := errors.Is(err, stored.ErrNewer)
	isResumable := err == nil && Resumable(r)
	predatesKeys := errors.Is(err, fs.ErrNotExist) && migrate.CollectsWithoutKeys(r.Build) && r.hasListedResults()
	if !hasUnreadKeys && !isResumable && !predatesKeys {
		return ""
	}

	owner := r.owner()
	if !owner.HasOtherBuild() || r.KeptProgram() != "" {
		return ""
	}

	hasAgents := !owner.Running && slices.ContainsFunc(owner.Leftovers, mayRunAgent) // a session stops them when it ends
	onlyDownloads := isResumable && AwaitsDownload(r) && !hasAgents
	if onlyDownloads && keys.Results <= stored.Results {
		return ""
	}
	return owner.Version
}

// hasListedResults reports whether the ledger of the run, or of its session, lists results of the run that have not
// expired.
func (r RunInfo) hasListedResults() bool {
	list := r.Leftovers
	if r.Session != "" && r.Status.Exit != 0 {
		list = slices.DeleteFunc(r.owner().Leftovers, func(m Resource) bool { return m.Details.Out != r.Out })
	}
	return slices.ContainsFunc(list, func(m Resource) bool { return m.HasResults() && time.Now().Before(m.Details.Until) })
}

// mayRunAgent reports whether a resource is a remote hub or pilot, or something that starts one.
func mayRunAgent(m Resource) bool {
	kinds := []Kind{KindHub, KindPilot, KindJob, KindOrder, KindRented}
	return !m.Local && slices.Contains(kinds, m.Kind)
}
