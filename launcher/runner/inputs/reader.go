package inputs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
)

// A Reader reads the local files that every worker of a job gets. Its fields do not change after the first call.
type Reader struct {
	Job       *workload.Job
	App       runtimes.App
	Arguments wire.Arguments // the result of [LargeArguments]
	Remote    bool           // some worker may run on another machine
	Group     bool           // see [staging.BuildOptions]
	Lender    staging.Lender // see [staging.BuildOptions]

	Dir     string // the job's state directory
	RunsDir string // holds the state directories of all runs
	OutDir  string

	// Generate writes further files for the workers to a directory, and returns them.
	Generate func(dir string) ([]staging.Input, error)
	// Repositories returns the copies of the project's git repositories. It may be nil.
	Repositories func() Repositories
	// Record receives the result of Copy. It may be nil.
	Record func(*staging.Built)

	Adapter *Adapter
	InPlace *inplace.Run // nil without "--out ."
	Emit    func(record.EventData)
}

// Read builds the file set for every worker's working directory, and copies the small files into the snapshot.
func (r *Reader) Read(ctx context.Context, snapshot *staging.InputSnapshot) (*staging.Built, error) {
	list := List(r.Job, r.App)
	if r.Job.Same { // with rerun --same, read only stdin; the other inputs come from the earlier run
		list = slices.DeleteFunc(list, func(in staging.Input) bool { return in.Dst != StdinName })
	}

	if r.Repositories != nil { // wait for them before Generate, which changes the project
		repositories := r.Repositories()
		if repositories.Err != nil {
			return nil, repositories.Err
		}
		list = append(list, repositories.Inputs...)
		for _, text := range repositories.Warnings {
			r.Emit(record.Warned{Text: text})
		}
	}

	if r.Arguments.Size() > 0 {
		// The file can be removed on return, because Build copies it into the snapshot.
		file := filepath.Join(r.Dir, "words")
		defer os.Remove(file)
		if err := os.WriteFile(file, r.Arguments.Encode(), 0o600); err != nil {
			return nil, err
		}
		list = append(list, staging.Input{Src: file, Dst: ArgumentsName})
	}

	generated, err := r.Generate(r.Dir)
	if err != nil {
		return nil, err
	}

	step := progress.Start(ctx, "reading inputs", 0)
	set, err := staging.Build(ctx, append(list, generated...), staging.BuildOptions{
		Snapshot:  snapshot,
		Lender:    r.Lender,
		Group:     r.Group,
		HardLinks: true,
		Exclude:   r.Excluded(),
		Adapt:     r.Adapter.Common,
		Digests:   Digests(r.RunsDir),
		Progress:  step.Add,
	})
	step.End()
	if err != nil {
		return nil, &UsageError{err}
	}

	for _, text := range Warnings(r.Job, set, r.Remote) {
		r.Emit(record.Warned{Text: text})
	}
	if err := errors.Join(r.ReportCorrections(), r.InPlace.NoteInputs(set.Sources())); err != nil {
		return nil, fmt.Errorf("save the state of the run: %w", err)
	}
	return set, nil
}

// Copy is like Read, but also copies the large files into the snapshot, as far as disk space allows.
func (r *Reader) Copy(ctx context.Context, snapshot *staging.InputSnapshot) (*staging.Built, error) {
	set, err := r.Read(ctx, snapshot)
	if err != nil {
		return nil, err
	}

	step := progress.Start(ctx, "copying inputs", 0)
	rest, err := set.CompleteSnapshotWith(ctx, step.Add)
	step.End()
	if err != nil {
		return nil, err
	}

	if rest.Files > 0 {
		r.Emit(record.Warned{Text: fmt.Sprintf("%s (%s, %d %s in all) is too large to copy and must not change during the run: a worker that starts after a change fails",
			rest.First, bytesize.Format(rest.Bytes), rest.Files, format.Plural(rest.Files, "file"))})
	}
	if r.Record != nil {
		r.Record(set)
	}
	return set, nil
}

// ReportCorrections tells the user about the scripts that the adapter has corrected since the previous call. It also
// records them for "--out .".
func (r *Reader) ReportCorrections() error {
	c := r.Adapter.Report()
	for _, text := range c.Notes {
		r.Emit(record.Noted{Text: text})
	}
	for _, text := range c.Warnings {
		r.Emit(record.Warned{Text: text})
	}
	return r.InPlace.NoteCorrected(c.Scripts)
}

// Excluded returns a function that reports whether a directory inside an input must not be sent. That applies to
// zorilla-runs, to the run's own output directory and results, and to the state directory of all runs, which contains
// their keys.
func (r *Reader) Excluded() func(dir string) bool {
	var ours []os.FileInfo // the output and state directories, compared by file identity and not by path
	for _, path := range []string{r.OutDir, r.RunsDir, r.Job.PlacedList.Store} {
		if fi, err := os.Stat(path); err == nil {
			ours = append(ours, fi)
		}
	}

	return func(dir string) bool {
		fi, err := os.Lstat(dir)
		isOurs := err == nil && slices.ContainsFunc(ours, func(o os.FileInfo) bool { return os.SameFile(o, fi) })
		return r.Job.Project.LeavesOut(dir) || isOurs || r.Job.History.IsResult(dir)
	}
}

// Digests opens the cache of local file digests that the runs in runsDir share. Use the result for one file set only.
func Digests(runsDir string) *staging.DigestCache {
	return staging.OpenDigestCache(DigestsDir(runsDir), time.Now())
}

// DigestsDir returns the directory of that cache. Files in it expire.
func DigestsDir(runsDir string) string { return filepath.Join(runsDir, "..", "digests") }

// StdinCopy returns the path of the copy of a job's standard input, in the job's state directory.
func StdinCopy(dir string) string { return filepath.Join(dir, "stdin") }

// A UsageError is a mistake in the user's input.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }
func (e *UsageError) Unwrap() error { return e.Err }
