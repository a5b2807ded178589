package workload

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Batch is the part of a [Spec] for a job submitted with Zorilla's sbatch. Such a job gets its whole
// project at the same absolute path as on this machine, and its result files are copied back into the
// project.
//
// The other fields of the Spec are taken literally: Command begins with the name of the script's
// interpreter, every entry of Env has a value, and Dir is absolute.
type Batch struct {
	// Script holds the job's resource requests. Script.Submitted must not be nil.
	Script jobscript.Script `json:"script"`
	// ReadOnly lists directories and files, by absolute paths, of which each host gets one copy.
	ReadOnly []string `json:"read_only,omitempty"`
	// ThinDir is a directory of the project from which only the files in ThinPaths are sent. Empty means
	// that no directory is restricted in this way.
	ThinDir   string   `json:"thin_dir,omitempty"`
	ThinPaths []string `json:"thin_paths,omitempty"`
	// UserEnv lists the entries of Spec.Env that come from the user's --env, and not from the script.
	UserEnv []string `json:"user_env,omitempty"`

	// Environ is the environment of sbatch, as K=V. The job gets only those entries that its programs read.
	Environ []string `json:"environ,omitempty"`
	// Undecided names the variables of Environ that the script needs, and that neither Spec.Env nor Script provides.
	Undecided []string `json:"undecided,omitempty"`
}

// resolveBatch is [Resolve] for a Spec with Batch.
func (r *resolver) resolveBatch() (err error) {
	j := r.job
	batch := r.spec.Batch
	if len(r.spec.Command) == 0 || batch.Script.Submitted == nil {
		return errors.New("a batch job needs a command and Script.Submitted")
	}

	script := batch.Script
	if err := r.useContainerOptions(&script); err != nil {
		return err
	}
	if err := r.readImage(); err != nil {
		return err
	}

	submitted := *script.Submitted
	script.Submitted = &submitted
	if r.hasImage() {
		submitted.Environment = ""
	}

	j.App = r.spec.Command[0]
	j.Args = r.spec.Command[1:]
	j.Name = script.Name
	j.Runtime = "command"
	j.InPlace = true

	if script.Stdin, err = r.allowedStdin(script.Stdin); err != nil {
		return err
	}
	j.useScript(&script)
	j.Workers = max(script.Hosts, 1)
	if j.Workers > 1 {
		j.Once = new(wire.Once)
	}

	j.Project = project.Whole(submitted.Root, j.Dir, r.unsentPaths(), j.Secrets)
	if batch.ThinDir != "" {
		j.Project.Files.Thin(batch.ThinDir, slices.Clone(batch.ThinPaths))
	}
	if err := sendBinds(j, r.boundary); err != nil {
		return err
	}

	for _, dir := range batch.ReadOnly {
		in := Input{Src: dir, ReadOnly: true}
		if disk.IsInside(submitted.Root, dir) {
			in.Dst = j.Project.Files.Input(dir, "")
		} else {
			in.Dst = wire.InputName(len(submitted.Inputs))
			submitted.Inputs = append(slices.Clip(submitted.Inputs), dir)
		}
		j.Inputs = append(j.Inputs, in)
	}

	r.readBatchScript()
	r.findSecretReads(j.Project) // the job gets nothing from outside its project, and a local one gets all of that
	if err := j.Project.CheckSecrets(); err != nil {
		return err
	}

	query := software.Options{
		Command: []string{"sh"},
		Calls:   environmentCalls(r.calls, submitted.Root),
		Dir:     submitted.Root,
		Prefix:  submitted.Environment,
		Choice:  r.spec.Packages,
		With:    r.spec.With,
		GPUs:    r.hasGPUs(),
		Build:   r.spec.Build,
		Sites:   slices.Clone(r.target.PackageSites),
	}
	query.JuliaProject = valueOf(r.spec.Env, "JULIA_PROJECT")
	usesTool := slices.ContainsFunc(query.Calls, software.CallsProjectTool)

	// Local workers can use this machine's Python environment. The exception is an environment inside the
	// project, which the worker's copy of the project hides. Packages of --with would also hide it. A sandbox
	// gets a copy of an environment that only the script names.
	isVisible := !disk.IsInside(submitted.Root, submitted.Environment) && (submitted.Environment == "" || isUsersEnvironment(r, submitted.Environment))
	choosesNothing := query.Choice == "" && len(query.With) == 0
	needsNoLayer := !usesTool && isVisible && choosesNothing
	if !r.target.Remote && needsNoLayer {
		query.Choice = software.None
	}
	for i := range query.Sites {
		query.Sites[i].Local = false
	}

	if err := r.useImage(&query); err != nil {
		return err
	}
	if err := r.distrust(&query); err != nil {
		return err
	}

	list, warnings, err := r.target.Packages.find(query, r.target.Updating, r.target.Waiting)
	if err != nil {
		return err
	}
	j.Packages = list
	j.Warnings = append(j.Warnings, warnings...)

	if err := r.addFallbacks(); err != nil {
		return err
	}
	if err := r.findSearchPaths(); err != nil {
		return err
	}
	return cmp.Or(r.checkContainerCalls(), r.sendReadVariables(), findSoftware(r))
}

// readBatchScript finds the calls and scripts of a job from Zorilla's sbatch. Its own script is the first input.
func (r *resolver) readBatchScript() {
	if len(r.spec.Inputs) == 0 {
		return
	}
	c := command.Literal(r.job.Dir, []string{r.job.App, r.spec.Inputs[0].Src}, true)
	c.MayRead = r.boundary.MayRead
	r.calls = c.Calls()
	r.job.Scripts = c.ScriptsIn(r.job.Dir)
}

// batchArguments returns the arguments of the script as a command, or nil if it has none. The script of srun runs them.
func (r *resolver) batchArguments() *command.Command {
	j := r.job
	i := slices.Index(j.Args, j.Script.Path)
	if i < 0 || i == len(j.Args)-1 {
		return nil
	}
	c := command.Literal(j.Dir, append([]string{"srun"}, j.Args[i+1:]...), true)
	c.MayRead = r.boundary.MayRead
	return c
}

// environmentCalls returns the calls of a batch job that select an environment, and one of an unknown program in
// place of the others. The jobs of a workflow then have equal calls, so that a [PackageCache] can serve them.
func environmentCalls(calls command.Calls, root string) command.Calls {
	list := command.Calls{{Words: []string{""}, Dirs: []string{root}}}
	for _, call := range calls {
		_, selectsConda := command.ParseConda(call.Words)
		preparesShell := command.IsSource(call.Words[0]) || command.IsModule(call.Words[0])
		searchesProject := slices.ContainsFunc(call.Words, func(word string) bool {
			return slices.Contains([]string{"uv", "R", "Rscript", "julia"}, filepath.Base(word))
		})

		switch {
		case searchesProject || software.CallsProjectTool(call):
			call.Dirs = call.Dirs[:1]
		case selectsConda || preparesShell:
			call.Dirs = []string{root}
		default:
			continue
		}
		call.Script = scriptOfBatchJob
		list = append(list, call)
	}
	return list
}

// scriptOfBatchJob replaces the path of a batch job's script, which differs from job to job.
const scriptOfBatchJob = os.DevNull

// packageCacheTime is how long the entry of a [PackageCache] is valid. It equals the time that the queue
// waits after sbatch before it copies a job's files.
const packageCacheTime = 2 * time.Second

// A PackageCache holds the packages of the latest batch job, because the next job usually has the same
// ones. The zero value is an empty cache. It is safe for concurrent use.
type PackageCache struct {
	mu       sync.Mutex
	key      string
	found    time.Time
	packages software.List
	warnings []string
	err      error

	images map[software.Image]software.Image // see [PackageCache.pin]
}

// find calls [software.Find], or returns its recent result for the same query.
func (c *PackageCache) find(query software.Options, updating, waiting func(string)) (list software.List, warnings []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := fmt.Sprintf("%#v", query)
	if c.key != key || time.Since(c.found) > packageCacheTime {
		c.warnings = nil
		query.Updating = updating
		query.Waiting = waiting
		query.Warn = func(text string) { c.warnings = append(c.warnings, text) }
		c.packages, c.err = software.Find(query)
		c.key = key
		c.found = time.Now()
	}
	return c.packages, slices.Clone(c.warnings), c.err
}
