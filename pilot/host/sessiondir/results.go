package sessiondir

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// resultsPrefix begins the names of the directories for results that could not be brought home.
// They lie beside the session directories; the session's name follows.
const resultsPrefix = "results-"

// FinishedPrefix begins the names of the links in a session's directory that [Dir.Finished] returns.
const FinishedPrefix = "finished-"

// Finished returns the path for a symbolic link to the directory of a worker that has ended, and
// whose output files the launcher has not stored yet. If the launcher dies, "zorilla gc" finds the
// only copy of these files by the link.
func (d *Dir) Finished(key wire.Key) string {
	return d.Own(FinishedPrefix + WorkerName(wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}) + "-" + key.Job.Short())
}

// maxStay is the longest time for which results stay.
const maxStay = 30 * 24 * time.Hour

// reserveLease is how long the directory for results stays when their agent dies before they are in it.
const reserveLease = time.Minute

// Results keeps, on this host, results of one session that could not be brought home, each until
// its lease ends. They outlive the agent: a process of its own removes them.
//
// They are renamed, not copied, so they take no more room than the program had taken, and none is
// refused for its size: it is the only copy. A hub, which does copy, takes half of its free space at most.
type Results struct {
	dir     string
	program string // a path that this program can be started by
	name    string // that it is listed under
	session string
	own     func(what string) string // see [Dir.Own]

	mu     sync.Mutex
	places map[wire.JobID]string // see [Results.Park]
}

// NewResults returns those of a session. Program is a path that this program can be started by,
// and name what its processes are listed under.
func NewResults(dir *Dir, program, name string) *Results {
	session := strings.TrimPrefix(filepath.Base(dir.Path), sessionPrefix)
	return &Results{dir: filepath.Join(dir.base, resultsPrefix+session), program: program, name: name,
		session: session, own: dir.Own, places: make(map[wire.JobID]string)}
}

// A Movable is a directory that contains a result set.
type Movable interface {
	Path() string
	MoveTo(path string) error // on the same file system
}

// A Folder is a plain directory of results.
type Folder string

// Path returns where it is.
func (f Folder) Path() string { return string(f) }

// MoveTo renames it.
func (f Folder) MoveTo(path string) error { return os.Rename(string(f), path) }

// take moves a directory to a name in the results directory, under a lease.
func (s *Results) take(box Movable, name string, lease time.Duration) (string, error) {
	path := filepath.Join(s.dir, name)
	release, err := s.reserve(name)
	if err != nil {
		return "", err
	}
	defer release()
	// The process that removes the results starts before they are there.
	cmd := exec.Command(s.program, "results", path, min(lease, maxStay).String())
	cmd.Args[0], cmd.Dir, cmd.Env = s.name, "/", []string{"GOMAXPROCS=1"}
	apart(cmd)
	if err := cmd.Start(); err != nil {
		return "", err
	}
	// Its time of change says when it may be removed: that process may be killed.
	end := time.Now().Add(min(lease, maxStay))
	err = os.Chtimes(box.Path(), end, end)
	if err == nil {
		err = box.MoveTo(path)
	}
	if err != nil {
		cmd.Process.Kill() //nolint:errcheck // there is nothing for it to remove
		cmd.Wait()         //nolint:errcheck // as above
		return "", err
	}
	go cmd.Wait() //nolint:errcheck // it outlives us, as a rule
	return path, nil
}

// reserve makes the directory, and puts a mark with a short lease into it until release is called. Other
// sessions on this host remove the directory whenever they find it empty.
func (s *Results) reserve(name string) (release func(), err error) {
	own, end := s.own("for-"+name), time.Now().Add(reserveLease)
	mark := filepath.Join(s.dir, filepath.Base(own))
	if err := errors.Join(os.WriteFile(own, nil, 0o600), os.Chtimes(own, end, end)); err != nil {
		return nil, err
	}
	release = func() {
		os.Remove(own)
		os.Remove(mark)
		os.Remove(s.dir) // only when it is empty
	}
	for deadline := time.Now().Add(enterPatience); ; {
		if err = disk.SafeDir(s.dir); err == nil {
			err = os.Rename(own, mark)
		}
		if err == nil {
			return release, nil
		}
		if !errors.Is(err, os.ErrNotExist) || time.Now().After(deadline) {
			release()
			return nil, err
		}
		time.Sleep(enterPause) //nolint:forbidigo // it polls another process until the deadline
	}
}

// removeExpiredResults removes results below a directory whose lease is over.
func removeExpiredResults(dir string) (removed []string, err error) {
	if disk.CheckDir(dir) != nil {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		info, e := e.Info()
		if e != nil || time.Now().Before(info.ModTime()) {
			continue
		}
		if e := disk.Remove(path); e != nil {
			err = errors.Join(err, e)
			continue
		}
		removed = append(removed, path)
	}
	os.Remove(dir) // only when it is empty
	return removed, err
}

// ResultsMain removes a directory of results when its lease is over.
func ResultsMain(path, lease string) error {
	d, err := time.ParseDuration(lease)
	dir := filepath.Dir(path)
	if err != nil || d < 0 || d > maxStay || !filepath.IsAbs(path) || !strings.HasPrefix(filepath.Base(dir), resultsPrefix) || disk.CheckDir(dir) != nil {
		return errors.New("this command is run by agents, not by hand")
	}
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM) // they are meant for the agent that started this process
	// The clock that runs while the machine sleeps.
	for end := clock.Now() + d; clock.Now() < end; {
		if _, err := os.Lstat(dir); errors.Is(err, os.ErrNotExist) {
			return nil // somebody has removed it
		}
		time.Sleep(min(max(end-clock.Now(), 0), time.Minute)) //nolint:forbidigo // this process only waits for the lease to end
	}
	err = disk.Remove(path)
	os.Remove(dir)               // only when it is empty
	os.Remove(filepath.Dir(dir)) // as above
	return err
}
