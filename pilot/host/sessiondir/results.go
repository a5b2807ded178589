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

// resultsPrefix begins the name of the directory for results that could not be delivered to the launcher.
// The session's name follows the prefix. That directory is beside the session directories.
const resultsPrefix = "results-"

// maxRetention is the longest time for which undelivered results are stored on a host.
const maxRetention = 30 * 24 * time.Hour

// reserveLease is how long the results directory remains if the pilot or hub that created it dies before
// moving results into it.
const reserveLease = time.Minute

// Results stores the results of one session that could not be delivered to the launcher. Each result stays
// on this host until its lease ends. Results outlive the agent, so a separate process removes them.
//
// Results are renamed, not copied, so they need no additional disk space. No result is refused for its
// size, because it is the only copy. A hub does copy results, within its quota.
type Results struct {
	dir     string
	program string // a path by which this process can execute its own binary
	name    string // argv[0] for the process that removes results
	session string
	own     func(prefix string) string // returns a path in the session's directory that is unique to this process; see [Dir.Own]

	mu     sync.Mutex
	places map[wire.JobID]string // each job's directory for undelivered results; see [Results.Park]
}

// NewResults returns the Results of the session that owns dir. program is a path of this binary, and name
// is argv[0] for the processes started from it.
func NewResults(dir *Dir, program, name string) *Results {
	session := strings.TrimPrefix(filepath.Base(dir.Path), sessionPrefix)
	return &Results{dir: filepath.Join(dir.base, resultsPrefix+session), program: program, name: name,
		session: session, own: dir.Own, places: make(map[wire.JobID]string)}
}

// ParkedRecords returns the paths of the records that the results of a job have in the directories of [Results.Park].
func (r *Results) ParkedRecords(job wire.JobID) []string {
	if disk.CheckDir(r.dir) != nil {
		return nil
	}
	return glob(r.dir, jobPrefix+job.Short()+"-*/"+placePrefix+"*/"+RecordPrefix+"*")
}

// store moves the directory from into the results directory under the given name, and schedules its
// removal for the end of the lease.
func (r *Results) store(from, name string, lease time.Duration) (string, error) {
	path := filepath.Join(r.dir, name)
	release, err := r.reserve(name)
	if err != nil {
		return "", err
	}
	defer release()

	// Start the process that removes the results before moving them into place.
	cmd := exec.Command(r.program, "results", path, min(lease, maxRetention).String())
	cmd.Args[0] = r.name
	cmd.Dir = "/"
	cmd.Env = []string{"GOMAXPROCS=1"}
	setNewProcessGroup(cmd)
	if err := cmd.Start(); err != nil {
		return "", err
	}

	// Also record the end of the lease as the directory's modification time, because the process that
	// removes the results may be killed.
	end := time.Now().Add(min(lease, maxRetention))
	err = os.Chtimes(from, end, end)
	if err == nil {
		err = os.Rename(from, path)
	}
	if err != nil {
		cmd.Process.Kill() //nolint:errcheck // the process has nothing to remove
		cmd.Wait()         //nolint:errcheck // the exit status of the killed process does not matter
		return "", err
	}

	go cmd.Wait() //nolint:errcheck // the process usually outlives this one
	return path, nil
}

// reserve creates the results directory and puts a marker file with a short lease into it, until release
// is called. Other sessions on this host remove the directory whenever they find it empty.
func (r *Results) reserve(name string) (release func(), err error) {
	own := r.own("for-" + name)
	end := time.Now().Add(reserveLease)
	mark := filepath.Join(r.dir, filepath.Base(own))
	if err := errors.Join(os.WriteFile(own, nil, 0o600), os.Chtimes(own, end, end)); err != nil {
		return nil, err
	}

	release = func() {
		os.Remove(own)
		os.Remove(mark)
		os.Remove(r.dir) // succeeds only if the directory is empty
	}

	for deadline := time.Now().Add(enterTimeout); ; {
		if err = disk.SafeDir(r.dir); err == nil {
			err = os.Rename(own, mark)
		}
		if err == nil {
			return release, nil
		}
		if !errors.Is(err, os.ErrNotExist) || time.Now().After(deadline) {
			release()
			return nil, err
		}
		time.Sleep(enterRetryInterval) //nolint:forbidigo // this loop polls another process until the deadline
	}
}

// removeExpiredResults removes the results in dir whose lease has ended.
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
	os.Remove(dir) // succeeds only if the directory is empty
	return removed, err
}

// ResultsMain is the main function of the process that removes a directory of results when its lease has
// ended.
func ResultsMain(path, lease string) error {
	d, err := time.ParseDuration(lease)
	dir := filepath.Dir(path)
	validLease := err == nil && d >= 0 && d <= maxRetention
	validPath := filepath.IsAbs(path) && strings.HasPrefix(filepath.Base(dir), resultsPrefix)
	if !validLease || !validPath || disk.CheckDir(dir) != nil {
		return errors.New("this internal command can be started only by a pilot or a hub")
	}

	// These signals are meant for the pilot or hub that started this process.
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM)
	// Use the clock that keeps running while the machine is suspended.
	for end := clock.Now().Add(d); clock.Now() < end; {
		time.Sleep(min(max(end.Sub(clock.Now()), 0), time.Minute)) //nolint:forbidigo // this process only waits for the lease to end
		if err := disk.CheckDir(dir); errors.Is(err, os.ErrNotExist) || disk.IsTaken(err) {
			return nil // another process has removed the results
		}
	}

	err = disk.Remove(path)
	os.Remove(dir)               // succeeds only if the directory is empty
	os.Remove(filepath.Dir(dir)) // succeeds only if the base directory is empty
	return err
}
