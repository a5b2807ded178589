package slurm

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Partition is the name of the only partition that sinfo lists. A job may request any partition.
const Partition = "all"

// scriptName is the name of the script in a worker's directory.
const scriptName = ".zorilla-script"

// A template holds the settings that all jobs of one submission share. It does not change after the
// submission.
type template struct {
	script    jobscript.Script
	submitted wire.Submitted
	file      string // path of the queue's copy of the script
	dir       string // directory in which the script starts
	command   *command.Command
	env       []string
	environ   []string // see [workload.Batch]
	undecided []string // see [workload.Batch]
	umask     disk.Umask
	untrusted bool                       // the jobs have a sandbox, so the script must not choose files or variables of the user
	task      []string                   // a Nextflow task's directory and the paths that its script names; nil for other jobs
	caller    func(record.OutputWritten) // sends output to srun; nil for a job of sbatch
}

// submit adds a job to the queue. It neither reads the project nor contacts a site.
// Caller receives the output of an srun job, and is nil for sbatch.
func (q *Queue) submit(s *Submission, caller func(record.OutputWritten)) (*batch, error) {
	t, err := q.templateOf(s)
	if err != nil {
		return nil, err
	}

	b := &batch{template: t, begin: time.Now().Add(settleTime), done: make(chan struct{})}
	if caller != nil { // start an srun job without delay: a program that waits for srun writes no more input files
		t.caller = caller
		b.begin = time.Now()
	}
	if s.Begin.After(b.begin) {
		b.begin = s.Begin
	}

	indexes := []int{-1}
	if s.Script.Tasks != "" {
		sweep, err := tasks.Parse(tasks.Flags{Array: []string{s.Script.Tasks}}, tasks.Files{})
		if err != nil {
			return nil, err
		}
		indexes = slices.Sorted(slices.Values(sweep.Numbers))
		b.maxActive = sweep.MaxConcurrent
		t.script.Array = jobscript.ArrayOf(indexes)
	}

	if err = os.WriteFile(t.file, []byte(s.Text), 0o700); err == nil {
		q.update(func() { err = q.add(b, s, indexes) })
	}
	if err != nil {
		os.Remove(t.file)
		return nil, err
	}
	return b, nil
}

// add creates a job in batch b for each of the indexes, and queues the jobs. The caller must hold q.mu.
func (q *Queue) add(b *batch, s *Submission, indexes []int) (err error) {
	switch {
	case q.closing.Err() != nil:
		return hint.Errorf(ErrEnded, restartHint)
	case q.unfinished+len(indexes) > maxJobs:
		return hint.Errorf(fmt.Errorf("the queue holds at most %d jobs", maxJobs), "for a larger sweep, use zorilla run --array")
	}

	if b.after, err = q.readDependency(s.Dependency); err != nil {
		return err
	}
	first, err := q.log.reserveNumbers(len(indexes))
	if err != nil {
		return fmt.Errorf("assign a job number: %w", err)
	}

	hosts := max(b.script.Hosts, 1)
	for i, index := range indexes {
		j := &queuedJob{batch: b, held: s.Hold, LoggedJob: LoggedJob{
			Number: first + i, Array: first, Task: index, Submit: int(time.Now().Unix()),
			Nodes: hosts, Cores: hosts * b.script.Cores, Megabytes: int(b.script.Memory >> 20), Limit: int(b.script.Walltime.Seconds()),
			Name: b.script.Name, Partition: cmp.Or(s.Partition, Partition), Comment: s.Comment, Dir: b.dir,
		}}
		j.Stdout, j.Stderr = b.outputPaths(&j.LoggedJob)
		q.setState(j, Pending, noReason)
		b.jobs = append(b.jobs, j)
		q.jobs[j.Number] = j
	}

	// Wake the scheduler for srun, or if it is idle; while jobs are pending, it polls anyway.
	if len(q.pending) == 0 || b.caller != nil {
		q.wakeScheduler()
	}
	q.pending = append(q.pending, b.jobs...)
	q.unfinished = q.unfinished + len(b.jobs)
	q.roots[b.submitted.Root] = true
	return nil
}

func (q *Queue) templateOf(s *Submission) (t *template, err error) {
	t = &template{script: s.Script, umask: s.Umask, dir: project.Real(absolute(s.Dir, s.Script.Dir)), file: filepath.Join(q.Dir(), scriptsName, rand.Text())}
	if info, err := os.Stat(t.dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("--chdir %s: no such directory", t.dir)
	}

	root := q.Root
	t.untrusted = q.Spec.Sandbox || q.session.RequiresSandbox()
	sample := q.Spec
	sample.Batch = new(workload.Batch)
	if remark, _ := sample.CheckTrust(t.untrusted, true); remark != "" { // Config.Complete has reported the error
		q.warn("", remark)
	}
	if _, ok := disk.RelInside(root, t.dir); !ok && t.untrusted { // a directive may have chosen the directory
		return nil, hint.Errorf(fmt.Errorf("a job with a sandbox cannot start in %s, which is outside the project", t.dir),
			"if you trust the job with that directory, run zorilla slurm --dir %s", usershell.Quote(t.dir))
	} else if !ok {
		if root, err = project.RootFor(t.dir); err != nil {
			return nil, err
		}
	}

	env := make(map[string]string)
	for _, kv := range s.Env {
		name, value, _ := strings.Cut(kv, "=")
		env[name] = value
	}
	t.submitted = wire.Submitted{Root: root, From: project.Real(s.Dir), Link: q.Link,
		Environment: q.environmentOf(s.Text+" "+strings.Join(s.Args, " "), env["PATH"], root)}
	if t.submitted.Environment == root && q.remote() {
		return nil, hint.Errorf(errors.New("the project directory is itself a Python environment"), "create the environment in a subdirectory: python3 -m venv .venv")
	}

	script := &t.script
	if script.Image != "" && q.Spec.Image == "" { // a file is relative to the directory of sbatch
		image, err := software.ParseImage(s.Dir, script.Image)
		if err != nil {
			return nil, err
		}
		script.Image = image.String()
	}

	script.Path = filepath.Join(root, scriptName)
	script.Dir = ""
	script.Name = strings.ToValidUTF8(format.Shortened(script.Name, wire.MaxName/2), "_")
	script.SubmitHost, _ = os.Hostname()
	if err := t.checkOutputs(); err != nil {
		return nil, err
	}

	t.command = command.JobScript("", append([]string{script.Path}, s.Args...), s.Text, "")
	t.task = nextflowTask(s, t.dir)
	t.environ = s.Env
	q.chooseVariables(t, s.Text, env)
	q.warnAboutOptions(script)
	script.Directives = nil
	script.Names = nil
	return t, nil
}

// chooseVariables selects the environment variables to send with the job: those that the script reads, and
// those that the submitting program has set. An untrusted script gets only the second kind. [workload.Resolve]
// decides about the other variables that the job needs: it sends them, or refuses the job.
func (q *Queue) chooseVariables(t *template, text string, env map[string]string) {
	for _, kv := range q.Spec.Env {
		name, _, _ := strings.Cut(kv, "=")
		delete(env, name)
	}

	reads := jobscript.Uses(text, ".", t.command.InShell(), func(name string) string { return env[name] }).Variables
	names := slices.Clone(reads)
	for name, value := range env {
		if os.Getenv(name) != value {
			names = append(names, name)
		}
	}

	v := t.script.Choose(names, func(name string) (string, bool) {
		value, ok := env[name]
		inherited := ok && os.Getenv(name) == value
		if t.untrusted && inherited && !jobscript.OfHost(name) {
			q.warn("", hint.Add(fmt.Sprintf("not sending %s, which the script reads, to a sandbox", name), "to send it, run zorilla slurm --env "+name))
			if !t.script.OnlyExport {
				t.undecided = append(t.undecided, name)
			}
			return "", false
		}
		return value, ok
	})

	t.env = slices.Concat(q.Spec.Env, v.Set)
	t.script.Defaults = v.Defaults
	t.script.Withheld = slices.DeleteFunc(v.Withheld, func(name string) bool { return slices.Contains(v.NeedFlag, name) })

	involvesStrangers := t.untrusted || q.Spec.WantsGuests()
	for _, name := range v.NeedFlag {
		isNeeded := slices.Contains(reads, name) || slices.Contains(t.script.Export, name)
		isHarmless := !q.remote() && utf8.ValidString(env[name]) // a job with any other value cannot be submitted
		if !involvesStrangers && (isNeeded || isHarmless) {
			t.undecided = append(t.undecided, name)
			continue
		}
		text := fmt.Sprintf("the variable %s is not sent to jobs, because it may be secret or is too long", name)
		q.warn("", hint.Add(text, "to send it, run zorilla slurm --env "+name))
	}
}

func (q *Queue) warnAboutOptions(s *jobscript.Script) {
	for _, n := range s.Names {
		if n.Kind == gat.OptionName {
			q.warn("", fmt.Sprintf("the unknown option %s is left out", n.Value[:strings.IndexAny(n.Value+"=", "= ")]))
		}
	}
	if s.Image != "" && q.Spec.Image != "" {
		q.warn("", "--container-image is left out, because zorilla slurm has --image")
	}
	for _, d := range s.Directives {
		if d.Warning != "" {
			q.warn("", d.Warning)
		}
	}
	if s.Mail {
		q.warn("", "jobs request email notifications, but zorilla sends no email")
	}
}

// nextflowTask returns the directory of a Nextflow task, work/XX/HASH, followed by the paths under work
// that its script names. It returns nil for other jobs. The work directory holds the files of all tasks,
// and each script names the files that it needs.
func nextflowTask(s *Submission, dir string) []string {
	isTask := strings.Contains(s.Text, "nxf_stage()") && len(filepath.Base(filepath.Dir(dir))) == 2
	if s.Script.Tasks != "" || !isTask || exists(dir, ".command.stage") {
		return nil
	}
	work := filepath.Dir(filepath.Dir(dir))
	if strings.ContainsAny(work, ` '"\()!&|<>;:`) { // the script contains such a path only in escaped form
		return nil
	}
	paths := []string{dir}
	for _, rest := range strings.Split(s.Text, work+"/")[1:] {
		path := rest[:strings.IndexAny(rest+" ", " \t\n\"';)")]
		if before, _, escaped := strings.Cut(path, `\`); escaped {
			path = filepath.Dir(before)
		}
		paths = append(paths, filepath.Join(work, path))
	}
	return paths
}

// absolute returns path resolved relative to dir.
func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(dir, path)
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
