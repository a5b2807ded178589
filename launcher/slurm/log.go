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

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	queuePrefix = "q-"
	jobsName    = "jobs"
	lockName    = "lock"
	lastName    = "last"

	keepFor = 7 * 24 * time.Hour

	// Numbers are above those of Slurm, which counts to 67,043,328: one that is given to the real
	// scancel by mistake ends no job.
	numbersAbove = 70_000_000
)

// A Log is the record of one queue, open for writing. It is not safe for concurrent use.
type Log struct {
	Dir string // in which the queue may keep other files

	file, lock *os.File
	size       int64
	unwritten  []byte
}

// CreateLog begins the record of a new queue in the directory of all, and removes old ones.
func CreateLog(all string) (_ *Log, err error) {
	if err := os.MkdirAll(all, 0o700); err != nil {
		return nil, err
	}
	old, _ := queues(all) // Read tells what is wrong
	for _, q := range old {
		if !q.alive && time.Since(q.changed) > keepFor {
			disk.Remove(q.dir)
		}
	}
	l := new(Log)
	if l.Dir, err = os.MkdirTemp(all, queuePrefix); err != nil {
		return nil, err
	}
	if l.lock, err = record.Lock(filepath.Join(l.Dir, lockName)); err == nil {
		l.file, err = os.OpenFile(filepath.Join(l.Dir, jobsName), os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err != nil {
		l.lock.Close()
		return nil, errors.Join(err, disk.Remove(l.Dir))
	}
	return l, nil
}

// Numbers returns the first of n job numbers in a row that no queue has had.
func (l *Log) Numbers(n int) (first int, err error) {
	f, err := record.Lock(filepath.Join(filepath.Dir(l.Dir), lastName))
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

// Add notes the state of a job, for the next Flush.
func (l *Log) Add(j *LoggedJob) { l.unwritten = j.appendLine(l.unwritten) }

// Flush writes what was added. What a full disk does not take stays for the next call.
func (l *Log) Flush() error {
	_, err := l.file.WriteAt(l.unwritten, l.size)
	if err == nil {
		l.size, l.unwritten = l.size+int64(len(l.unwritten)), nil
	}
	return err
}

// Unwritten returns what Flush could not write, for [ReadLogs].
func (l *Log) Unwritten() string { return string(l.unwritten) }

// Close tells readers that the queue has ended.
func (l *Log) Close() error { return errors.Join(l.Flush(), l.file.Close(), l.lock.Close()) }

type queue struct {
	dir     string
	alive   bool
	changed time.Time
}

func queues(all string) (list []queue, err error) {
	entries, err := os.ReadDir(all)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), queuePrefix) {
			continue
		}
		q := queue{dir: filepath.Join(all, e.Name())}
		alive, lockErr := filelock.Held(filepath.Join(q.dir, lockName))
		info, err := os.Stat(filepath.Join(q.dir, jobsName))
		if err = cmp.Or(lockErr, err); errors.Is(err, fs.ErrNotExist) {
			continue // it is being made or removed
		} else if err != nil {
			return nil, err
		}
		q.alive, q.changed = alive, info.ModTime()
		list = append(list, q)
	}
	return list, err
}

// ReadLogs returns the jobs of all queues that had not ended before a time, by their numbers. Unwritten
// has [Log.Unwritten] of some queues, by their directories.
func ReadLogs(all string, since time.Time, unwritten map[string]string) (jobs []*LoggedJob, err error) {
	list, err := queues(all)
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

// appendJobs parses the last good line of each job. A crash of the machine may leave bad ones.
func (q queue) appendJobs(jobs []*LoggedJob, text string) []*LoggedJob {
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
			j.State, j.Reason, j.Exit, j.End = NodeFail, "NodeDown", 1, int(q.changed.Unix())
		}
		seen[j.Number], jobs = true, append(jobs, j)
	}
	return jobs
}
