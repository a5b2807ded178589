package runner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/staging"
)

// offerInputs reads the inputs, takes a snapshot of them and offers the file set to pilots. The snapshot
// protects the run from later changes to the files. A job from our own sbatch gets an empty set, because
// its inputs are read later; see [lateInputs].
func (j *jobRun) offerInputs(ctx context.Context) (*staging.Set, error) {
	if j.job.Submitted() {
		j.late.failed = make(chan error, 1)
		return new(staging.Set), nil
	}
	var err error
	switch {
	case j.sweep != nil:
		j.snapshot, err = j.sweep.openSnapshot()
	case j.gang != nil:
		j.snapshot, err = staging.OpenInputSnapshot(snapshotPath(j.dir, snapshotDataName, false))
	default:
		j.snapshot, err = staging.NewInputSnapshot(j.dir)
	}
	if err != nil {
		return nil, err
	}
	var built *staging.Built
	var set *staging.Set
	if j.opts.Saved == nil {
		if built, err = j.copyInputs(ctx); err != nil {
			return nil, err
		}
		set = built.Set
	}
	switch {
	case j.sweep != nil:
		set, err = j.sweep.freeze(ctx, built)
	case j.opts.Saved != nil:
		set, err = staging.Assemble(ctx, j.snapshot, j.opts.Saved.inputs.Common)
	case j.gang != nil:
		j.gang.inputs = built
	}
	if err != nil {
		return nil, err
	}
	j.agent.Offer(j.jobID, set)
	return set, nil
}

// copyInputs is like readInputs, but also copies the large files into the snapshot, as far as disk space
// allows.
func (j *jobRun) copyInputs(ctx context.Context) (*staging.Built, error) {
	set, err := j.readInputs(ctx)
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
		j.events.Emit(record.Warned{Text: fmt.Sprintf("%s (%s, %d %s in all) is too large to copy and must not change during the run: a worker that starts after a change fails",
			rest.First, bytesize.Format(rest.Bytes), rest.Files, format.Plural(rest.Files, "file"))})
	}
	return set, nil
}

// readInputs builds the file set for every worker's working directory, and copies the small files into the
// snapshot.
func (j *jobRun) readInputs(ctx context.Context) (*staging.Built, error) {
	inputs := j.inputs()
	if j.job.Same { // with rerun --same, read only stdin; the other inputs come from the earlier run
		inputs = slices.DeleteFunc(inputs, func(in staging.Input) bool { return in.Dst != stdinName })
	}
	if j.largeArgs.Size() > 0 {
		// The file can be removed on return, because Build copies it into the snapshot.
		file := filepath.Join(j.dir, "words")
		defer os.Remove(file)
		if err := os.WriteFile(file, j.largeArgs.Encode(), 0o600); err != nil {
			return nil, err
		}
		inputs = append(inputs, staging.Input{Src: file, Dst: argumentsName})
	}
	if j.sweep != nil {
		if err := j.sweep.writeTable(); err != nil {
			return nil, err
		}
		inputs = append(inputs, staging.Input{Src: j.sweep.tablePath(), Dst: tableName})
	}
	fixed, err := j.fixedScripts()
	if err != nil {
		return nil, err
	}
	// A sweep reports which files have changed since its last run, so it needs a digest of each file and
	// cannot group them.
	step := progress.Start(ctx, "reading inputs", 0)
	set, err := staging.Build(ctx, inputs, staging.BuildOptions{
		Snapshot:     j.snapshot,
		Group:        j.sweep == nil,
		HardLinks:    true,
		Exclude:      j.excludeFunc(),
		Replacements: fixed,
		Digests:      j.digests(),
		Progress:     step.Add,
	})
	step.End()
	if err != nil {
		return nil, &usageError{err}
	}
	for _, text := range j.inputWarnings(set) {
		j.events.Emit(record.Warned{Text: text})
	}
	if err := j.inPlace.NoteInputs(set.Sources()); err != nil {
		return nil, fmt.Errorf("save the state of the run: %w", err)
	}
	return set, nil
}

// digests opens the cache of local file digests that runs share. Use the result for one file set only.
func (j *jobRun) digests() *staging.DigestCache {
	return staging.OpenDigestCache(filepath.Join(j.runsDir, "..", "digests"), time.Now())
}

// fixedScripts writes a fixed copy of the job's script (see [command.FixEncoding]) and returns a map from the
// original's path to the copy's path. It returns nil if no script needs fixing. The file set is served
// from the copy, which exists for the duration of the run.
func (j *jobRun) fixedScripts() (map[string]string, error) {
	if j.job.ScriptToFix == "" {
		return nil, nil
	}
	script, err := staging.RealPath(j.job.ScriptToFix)
	if err != nil {
		return nil, &usageError{err}
	}
	data, err := os.ReadFile(script)
	if err != nil {
		return nil, &usageError{err}
	}
	info, err := os.Stat(script)
	if err != nil {
		return nil, &usageError{err}
	}
	return map[string]string{script: j.scriptCopy()}, os.WriteFile(j.scriptCopy(), command.FixEncoding(data), info.Mode().Perm()|0o600)
}

// scriptCopy returns the path of the fixed copy of the job's script.
func (j *jobRun) scriptCopy() string { return filepath.Join(j.dir, "script") }

// excludeFunc returns a function that reports whether a directory inside an input must not be sent. That
// applies to the results of runs, and to the state directory of all runs, which contains their keys.
func (j *jobRun) excludeFunc() func(dir string) bool {
	var ours []os.FileInfo // the output and state directories, compared by file identity and not by path
	for _, path := range []string{j.out.Path, j.runsDir} {
		if fi, err := os.Stat(path); err == nil {
			ours = append(ours, fi)
		}
	}
	return func(dir string) bool {
		fi, err := os.Lstat(dir)
		return j.job.Project.LeavesOut(dir) || err == nil && slices.ContainsFunc(ours, func(o os.FileInfo) bool { return os.SameFile(o, fi) })
	}
}

// describeInputs returns a phrase that describes the files and packages sent with the program, or "" if there are
// none.
func (j *jobRun) describeInputs() string {
	if j.job.Project == nil || j.job.Submitted() || j.opts.Saved != nil {
		return ""
	}
	text := j.job.Project.String()
	if packages := j.describePackages(); text != "" && packages != "" {
		text += "; " + packages
	}
	if text != "" && j.leftOut != "" {
		text += "; " + j.leftOut
	}
	return text
}

// scanProject finds the files of the project that are sent, and warns of the files and variables
// that are not sent though the program probably reads them.
func (j *jobRun) scanProject() error {
	p := j.job.Project
	if err := p.Scan(); err != nil {
		return err
	}
	j.job.Outputs = slices.Clone(j.job.Outputs)
	for i, pattern := range j.job.Outputs {
		j.job.Outputs[i] = p.Contents.ThroughLinks(pattern)
	}
	if j.sweep != nil {
		j.sweep.dropShared()
	}
	j.job.Warnings = slices.Clip(j.job.Warnings)
	line, likely := p.Contents.Omitted()
	if likely {
		j.job.Warnings = append(j.job.Warnings, line)
	} else {
		j.leftOut = line
	}
	if names := j.missingVariables(); len(names) > 0 {
		j.job.Warnings = append(j.job.Warnings, hint.Add(fmt.Sprintf("the program may read %s, which is set here but not sent to the workers", strings.Join(names, ", ")),
			fmt.Sprintf("add --env %s", strings.Join(names, " --env "))))
	}
	return nil
}

// missingVariables returns the environment variables of the user's terminal that the program probably
// reads and that some workers do not get. Workers on this machine inherit the environment of this process,
// which in a background session comes from another terminal.
func (j *jobRun) missingVariables() []string {
	inheritsNothing := j.mayRunElsewhere() || j.job.Untrusted
	var names []string
	for _, kv := range j.job.Unsent {
		name, value, _ := strings.Cut(kv, "=")
		if inheritsNothing || os.Getenv(name) != value {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return j.job.Project.Contents.Sources.Variables(names)
}

// mayRunElsewhere reports whether some worker may run on another machine.
func (j *jobRun) mayRunElsewhere() bool { return j.job.Guests || hasRemoteSite(j.cfg.Sites) }

// hasRemoteSite reports whether some site is another machine.
func hasRemoteSite(list []*sites.Site) bool {
	return slices.ContainsFunc(list, provision.IsRemote)
}

// inputWarnings returns warnings about the entries of set that cannot be sent, and about links whose
// targets are not sent.
func (j *jobRun) inputWarnings(set *staging.Built) (list []string) {
	if len(set.Skipped) > 0 {
		list = append(list, fmt.Sprintf("inputs that cannot be sent are left out: %s", formatFirstFew(set.Skipped)))
	}
	switch {
	case len(set.Outside) == 0:
	case j.job.Untrusted:
		list = append(list, hint.Add(fmt.Sprintf("a sandbox does not get the targets of these symbolic links: %s", formatFirstFew(set.Outside)),
			"if you trust the project with a target, add --input TARGET or --bind TARGET:ro"))
	case j.mayRunElsewhere():
		list = append(list, hint.Add(fmt.Sprintf("these inputs are symbolic links whose targets are not sent and must exist at each site: %s", formatFirstFew(set.Outside)),
			"to send a target, add --input TARGET"))
	}
	return list
}

// reportTransfer emits an event with the transfer progress of the job's inputs, if one is due.
func (j *jobRun) reportTransfer(last bool) {
	now, state := time.Now(), j.exports.With(j.agent.Swarms().Progress(j.jobID))
	if e, due := j.sent.Sample(now, state, last); due {
		j.events.Emit(e)
	}
	if update, due := j.sending.Sample(now, state, last); due {
		j.events.Progress(update)
	}
}

// formatFirstFew formats the first three items of list, followed by the number of remaining items.
func formatFirstFew(list []string) string {
	if n := len(list) - 3; n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:3], ", "), n)
	}
	return strings.Join(list, ", ")
}

// stdinCopy returns the path of the copy of standard input.
func (j *jobRun) stdinCopy() string { return filepath.Join(j.dir, "stdin") }
