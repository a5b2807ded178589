package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	queuePrefix = "q-"
	jobsName    = "jobs"
	lockName    = "lock"
	lastName    = "last"

	logRetention = 7 * 24 * time.Hour

	// Job numbers start above Slurm's maximum of 67,043,328. If a user gives one to the real scancel
	// by mistake, it ends no job.
	numbersAbove = 70_000_000
)

// A Log is the job log of one queue, open for writing. It is not safe for concurrent use.
//
// The logs of all queues are in one directory:
//
//	slurm/last           the last job number that was assigned
//	slurm/q-NAME/jobs    one line for each change of a job; a job's last line counts
//	slurm/q-NAME/lock    held while the queue's process runs
//
// [ReadLogs] needs no running queue. It reports a job as NODE_FAIL if the job had not ended when its
// queue's process died. A queue's directory is removed a week after its last change.
type Log struct {
	Dir string // the queue's directory, which may hold other files

	file, lock *os.File
	size       int64
	unwritten  []byte
}

// CreateLog creates the log of a new queue below logsDir, and removes expired logs there.
func CreateLog(logsDir string) (_ *Log, err error) {
	if err := os.MkdirAll(logsDir, 0o700); err != nil {
		return nil, err
	}

	old, _ := queueDirs(logsDir) // skip the cleanup after an error; ReadLogs reports it
	for _, q := range old {
		if !q.alive && time.Since(q.changed) > logRetention {
			_ = disk.Remove(q.dir) // after a failure, the next call of CreateLog tries again
		}
	}

	l := new(Log)
	if l.Dir, err = os.MkdirTemp(logsDir, queuePrefix); err != nil {
		return nil, err
	}
	if l.lock, err = record.Lock(filepath.Join(l.Dir, lockName)); err == nil {
		l.file, err = os.OpenFile(filepath.Join(l.Dir, jobsName), os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err != nil {
		filelock.Release(l.lock)
		return nil, errors.Join(err, disk.Remove(l.Dir))
	}
	return l, nil
}

// reserveNumbers returns the first of n consecutive job numbers that no queue has used.
func (l *Log) reserveNumbers(n int) (first int, err error) {
	path := filepath.Join(filepath.Dir(l.Dir), lastName)
	lock, err := record.Lock(path + ".lock")
	if err != nil {
		return 0, err
	}
	defer filelock.Release(lock)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	last := numbersAbove
	if _, err := fmt.Fscan(f, &last); err != nil && !errors.Is(err, io.EOF) {
		return 0, fmt.Errorf("%s: %w", f.Name(), err)
	}
	_, err = f.WriteAt(fmt.Appendln(nil, last+n), 0)
	return last + 1, err
}

// Add buffers the state of a job until the next Flush.
func (l *Log) Add(j *LoggedJob) { l.unwritten = j.appendLine(l.unwritten) }

// Flush writes the buffered lines. If the disk is full, they stay buffered for the next call.
func (l *Log) Flush() error {
	_, err := l.file.WriteAt(l.unwritten, l.size)
	if err == nil {
		l.size = l.size + int64(len(l.unwritten))
		l.unwritten = nil
	}
	return err
}

// unwrittenLines returns the lines that Flush could not write.
func (l *Log) unwrittenLines() string { return string(l.unwritten) }

// Close flushes the log and releases its lock, which shows readers that the queue has ended.
func (l *Log) Close() error {
	defer filelock.Release(l.lock)
	return errors.Join(l.Flush(), l.file.Close())
}

// A queueDir is the directory of one queue, which may have ended.
type queueDir struct {
	dir     string
	alive   bool
	changed time.Time
}

func queueDirs(logsDir string) (list []queueDir, err error) {
	entries, err := os.ReadDir(logsDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), queuePrefix) {
			continue
		}
		q := queueDir{dir: filepath.Join(logsDir, e.Name())}
		alive, lockErr := filelock.Held(filepath.Join(q.dir, lockName))
		info, err := os.Stat(filepath.Join(q.dir, jobsName))
		if err = cmp.Or(lockErr, err); errors.Is(err, fs.ErrNotExist) {
			continue // the directory is being created or removed
		} else if err != nil {
			return nil, err
		}
		q.changed = info.ModTime()
		q.alive = alive
		list = append(list, q)
	}
	return list, err
}

// ReadLogs returns the jobs of all queues that had not ended before since, sorted by number.
// Unwritten maps the directory of a queue to the result of its [Client.Flush].
func ReadLogs(logsDir string, since time.Time, unwritten map[string]string) (jobs []*LoggedJob, err error) {
	list, err := queueDirs(logsDir)
	if err != nil {
		return nil, err
	}
	for _, q := range list {
		if !q.alive && q.changed.Before(since) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(q.dir, jobsName))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		text := string(data)
		jobs = q.appendJobs(jobs, text[:strings.LastIndexByte(text, '\n')+1]+unwritten[q.dir])
	}
	jobs = slices.DeleteFunc(jobs, func(j *LoggedJob) bool { return j.State.Final() && int64(j.End) < since.Unix() })
	slices.SortFunc(jobs, func(a, b *LoggedJob) int { return a.Number - b.Number })
	return jobs, nil
}

// appendJobs parses the last valid line of each job in text, and appends the results to jobs. A crash of
// the machine may leave invalid lines.
func (q queueDir) appendJobs(jobs []*LoggedJob, text string) []*LoggedJob {
	seen := make(map[int]bool)
	for _, line := range slices.Backward(strings.Split(text, "\n")) {
		first, _, _ := strings.Cut(line, "\t")
		if number, err := strconv.Atoi(first); err != nil || seen[number] {
			continue
		}
		j := &LoggedJob{Queue: q.dir}
		if j.parse(line) != nil {
			continue
		}
		if !q.alive && !j.State.Final() {
			j.End = int(q.changed.Unix())
			j.State = NodeFail
			j.Reason = "NodeDown"
			j.Exit = 1
		}
		seen[j.Number] = true
		jobs = append(jobs, j)
	}
	return jobs
}
