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
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/command"
	"github.com/zorilla-grid/zorilla/staging"
)

// offerInputs reads the inputs and copies them, so that the run has what it began with, whatever is
// done to the files later. A submitted job has none yet, see [lateInputs].
func (j *jobRun) offerInputs(ctx context.Context) (*staging.Set, error) {
	if j.job.Submitted() {
		j.late.failed = make(chan error, 1)
		return new(staging.Set), nil
	}
	var err error
	if j.sweep != nil {
		j.snapshot, err = j.sweep.openSnapshot()
	} else {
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
	if j.sweep != nil {
		if set, err = j.sweep.freeze(ctx, built); err != nil {
			return nil, err
		}
	}
	j.agent.Offer(j.jobID, set)
	return set, nil
}

// copyInputs is readInputs, and also copies the large files that there is room for.
func (j *jobRun) copyInputs(ctx context.Context) (*staging.Built, error) {
	set, err := j.readInputs(ctx)
	if err != nil {
		return nil, err
	}
	rest, err := set.CompleteSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	if rest.Files > 0 {
		j.events.Emit(record.Warned{Text: fmt.Sprintf("%s (%s, %d %s in all) is read in place and must stay as it is while the run goes on: a worker that starts after a change is lost",
			rest.First, bytesize.Format(rest.Bytes), rest.Files, format.Plural(rest.Files, "file"))})
	}
	return set, nil
}

// readInputs reads what every worker finds in its directory, and copies the small files.
func (j *jobRun) readInputs(ctx context.Context) (*staging.Built, error) {
	inputs := j.inputs()
	if j.job.Same { // the others come from the earlier run
		inputs = slices.DeleteFunc(inputs, func(in staging.Input) bool { return in.Dst != stdinName })
	}
	if j.words.Size() > 0 {
		// The set has a copy of its own as soon as it is made.
		file := filepath.Join(j.dir, "words")
		defer os.Remove(file)
		if err := os.WriteFile(file, j.words.Encode(), 0o600); err != nil {
			return nil, err
		}
		inputs = append(inputs, staging.Input{Src: file, Dst: wordsName})
	}
	if j.sweep != nil {
		if err := j.sweep.writeTable(); err != nil {
			return nil, err
		}
		inputs = append(inputs, staging.Input{Src: j.sweep.tablePath(), Dst: tableName})
	}
	mended, err := j.mended()
	if err != nil {
		return nil, err
	}
	// A sweep names the files that have changed since its last run, and so needs a digest of each.
	set, err := staging.Build(ctx, inputs, staging.BuildOptions{Snapshot: j.snapshot, Group: j.sweep == nil, HardLinks: true, LeaveOut: j.leaveOut(), Instead: mended, Digests: j.digests()})
	if err != nil {
		return nil, &usageError{err}
	}
	for _, text := range j.inputWarnings(set) {
		j.events.Emit(record.Warned{Text: text})
	}
	if err := j.inPlace.NoteInputs(set.Sources()); err != nil {
		return nil, fmt.Errorf("state of the run: %w", err)
	}
	return set, nil
}

// digests returns what earlier runs know of the files here, for one set.
func (j *jobRun) digests() *staging.DigestCache {
	return staging.OpenDigestCache(filepath.Join(j.runsDir, "..", "digests"), time.Now())
}

// mended makes the mended copy of a script, and says which file it is to replace. The set is
// served from the copy, which stays with the run.
func (j *jobRun) mended() (map[string]string, error) {
	if j.job.Mend == "" {
		return nil, nil
	}
	script, err := staging.Real(j.job.Mend)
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
	return map[string]string{script: j.scriptCopy()}, os.WriteFile(j.scriptCopy(), command.Mend(data), info.Mode().Perm()|0o600)
}

// scriptCopy is where the mended copy of a script is.
func (j *jobRun) scriptCopy() string { return filepath.Join(j.dir, "script") }

// leaveOut returns what says which directories are no inputs, though they lie in one:
// results of runs, and the state of all runs, which has their keys.
func (j *jobRun) leaveOut() func(dir string) bool {
	var ours []os.FileInfo // under whatever name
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

// takes says in a phrase what goes along with the program; empty: nothing.
func (j *jobRun) takes() string {
	if j.job.Project == nil || j.job.Submitted() || j.opts.Saved != nil {
		return ""
	}
	text := j.job.Project.String()
	if packages := j.takesPackages(); text != "" && packages != "" {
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
		j.job.Outputs[i] = p.ThroughLinks(pattern)
	}
	if j.sweep != nil {
		j.sweep.dropShared()
	}
	j.job.Warnings = slices.Clip(j.job.Warnings)
	line, likely := p.Left()
	if likely {
		j.job.Warnings = append(j.job.Warnings, line)
	} else {
		j.leftOut = line
	}
	if names := j.missingVariables(); len(names) > 0 {
		j.job.Warnings = append(j.job.Warnings, fmt.Sprintf("the program may read %s, which is set here but not sent to the workers; --env %s sends it",
			strings.Join(names, ", "), strings.Join(names, " --env ")))
	}
	return nil
}

// missingVariables returns the variables of the user's terminal that the program probably reads and
// that some workers do not get. Workers on this machine inherit the environment of this process,
// which in a session is that of another terminal.
func (j *jobRun) missingVariables() []string {
	remote := hasRemoteSite(j.cfg.Sites)
	var names []string
	for _, kv := range j.job.Unsent {
		name, value, _ := strings.Cut(kv, "=")
		if remote || os.Getenv(name) != value {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return j.job.Project.Variables(names)
}

// hasRemoteSite reports whether some site is another machine.
func hasRemoteSite(list []*sites.Site) bool {
	return slices.ContainsFunc(list, provision.IsRemote)
}

// inputWarnings describes the entries of a file set that the workers do not get as they are here.
func (j *jobRun) inputWarnings(set *staging.Built) (list []string) {
	if len(set.Skipped) > 0 {
		list = append(list, fmt.Sprintf("inputs that cannot be sent are left out: %s", some(set.Skipped)))
	}
	if hasRemoteSite(j.cfg.Sites) && len(set.Outside) > 0 {
		list = append(list, fmt.Sprintf("inputs are links to places that are not sent, and must be there at each site: %s; to send what a link leads to, name that with --input", some(set.Outside)))
	}
	return list
}

// tellSent tells how far the job's files have come, if that is due.
func (j *jobRun) tellSent(last bool) {
	if e, due := j.sent.Look(time.Now(), j.exports.With(j.agent.Swarms().Progress(j.jobID)), last); due {
		j.events.Emit(e)
	}
}

// some shows the first of a list.
func some(list []string) string {
	if n := len(list) - 3; n > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:3], ", "), n)
	}
	return strings.Join(list, ", ")
}

// stdinCopy is where a copy of the standard input is.
func (j *jobRun) stdinCopy() string { return filepath.Join(j.dir, "stdin") }
