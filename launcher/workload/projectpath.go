package workload

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Workers see their copy at the project's own path if the program names that path, or if files that may record it are used
// again: results that are put in place, and checkpoints. Only the first case needs the mount. In the others the job does
// without it if anything speaks against it.

// MountedPath returns [wire.Program].ProjectPath. The project must have been scanned, and the standard input must have been read.
func (j *Job) MountedPath() *wire.ProjectPath {
	if j.ProjectPath == nil {
		return nil
	}
	more := slices.Concat(j.localInputs(), j.OwnPrograms)
	if j.Stdin != "" {
		more = append(more, j.Path(j.Stdin))
	}
	used := j.Project.Contents.UsedPaths(more)

	wanted := *j.ProjectPath
	if wanted.NamedBy == "" { // the project's own path is then in a file of another program
		used.InRoot = slices.DeleteFunc(used.InRoot, func(pattern string) bool { return pattern == "." })
	}

	// The search of the program may already have shown that any path is possible.
	if wanted.Used == nil {
		wanted.Used = used.InRoot
	}
	if wanted.UsedAbove == nil {
		wanted.UsedAbove = used.Above
	}
	return &wanted
}

// findInProgram searches the program, and decides whether the job asks for the mount. With the mount, the program's
// absolute paths lead to files that must be sent. If all workers have the user's own files, large ones are left where
// they are, and pilots do not hide them.
func (r *resolver) findInProgram(p *project.Project, program literals.Program) {
	if r.spec.Batch != nil || !r.mayUseProjectPath(p) {
		r.read = literals.Find(program)
		return
	}

	p.Args.MayMount = true
	isReused := r.job.InPlace || len(r.job.Checkpoint) > 0
	program.SamePath = isReused && !r.target.hasUsersFiles()
	r.read = literals.Find(program)

	isUseful := isReused && !r.mayNoticeMount(p.Root)
	r.usesProjectPath = r.read.Places.NamesRoot || (isUseful && r.checkMount() == nil)

	// Pilots make no mount that would hide a file, and without it the program would mix its copy with the user's files.
	wouldMount := r.usesProjectPath && !r.prefersOwnProject(p.Root) && r.checkMount() == nil
	if wouldMount && r.job.Secrets.Local {
		r.read.Guesses = append(r.read.Guesses, r.read.OwnPaths...)
	}

	sendsAbsolutePaths := r.usesProjectPath && !r.target.hasUsersFiles()
	if sendsAbsolutePaths != program.SamePath {
		program.SamePath = sendsAbsolutePaths
		r.read = literals.Find(program)
	}
}

// mayUseProjectPath reports whether the project's path could mean the workers' copy. In a job script it is the host's, as
// under its scheduler, and --bind gives paths their own meaning. A stranger must not learn it, and a pool returns no files.
func (r *resolver) mayUseProjectPath(p *project.Project) bool {
	hasOwnRules := r.script != nil || r.spec.Pool != nil || len(r.spec.Binds) > 0
	isPossible := !onWindows && !r.target.NoProjectMount && utf8.ValidString(p.Root)
	if hasOwnRules || !isPossible {
		return false
	}
	return !p.IsShared() && r.mayAddInputs()
}

// mayNoticeMount reports whether the program shows a sign that it would work differently with the mount.
func (r *resolver) mayNoticeMount(root string) bool {
	places := r.read.Places
	if places.LeavesRoot || places.MovesTemporary {
		return true
	}

	// Without the mount, the worker has a link to the user's environment. With it, rm would empty the environment itself.
	if places.RemovesEnvironment {
		return true
	}

	// A path in --env is passed on unchanged, so the user may mean the host's own directory with it.
	leadsToProject := func(assignment string) bool {
		_, value, _ := strings.Cut(assignment, "=")
		isAbove := filepath.IsAbs(value) && disk.IsInside(value, root)
		return isAbove || literals.HasPath(value, root)
	}
	if slices.ContainsFunc(r.typedEnv(), leadsToProject) {
		return true
	}

	// Another host's home directory would be covered, so new files would not stay in it.
	home, err := os.UserHomeDir()
	mayCoverHome := r.target.Remote && err == nil && disk.IsInside(project.Real(home), root)
	return mayCoverHome && places.NamesHome
}

// prefersOwnProject returns [wire.ProjectPath].PrefersOwn.
func (r *resolver) prefersOwnProject(root string) bool {
	return r.mayNoticeMount(root) || r.hasOtherPaths() || r.mayShareFiles()
}

// typedEnv returns the assignments of --env. The job's own list has no values for bare names yet.
func (r *resolver) typedEnv() []string {
	env, _ := ExpandEnv(r.spec.Env) // [resolver.expandEnv] reports the error
	return env
}

// hasOtherPaths reports whether the program uses absolute paths besides the project's. Through a link, a file of settings
// or a computed name, they may lead to any file of the project.
func (r *resolver) hasOtherPaths() bool {
	if r.read.Places.NamesHome || r.read.Places.NamesAbsolute {
		return true
	}
	if slices.ContainsFunc(r.typedEnv(), literals.IsUsersPath) {
		return true
	}
	for name := range r.read.Variables {
		isOfWorker := slices.Contains([]string{"PWD", "OLDPWD", "PATH", "TMPDIR"}, name) // pilots check the directories of PATH
		if !isOfWorker && literals.IsUsersPath(os.Getenv(name)) {
			return true
		}
	}
	return false
}

// mayShareFiles reports whether several workers or tasks may work together through a file, such as a database.
func (r *resolver) mayShareFiles() bool {
	hasSeveralTasks := r.job.Sweep != nil && r.job.Sweep.Count() != 1
	hasSeveral := hasSeveralTasks || r.job.Workers > 1
	return hasSeveral && (r.read.Places.SharesFiles || len(r.read.Appended) > 0)
}

// ownPrograms returns the programs of the command that the user's PATH finds outside the system's directories.
func (r *resolver) ownPrograms() (files []string) {
	for _, name := range r.calls.Programs() {
		file, err := exec.LookPath(name)
		if err == nil && literals.IsUsersPath(file) {
			files = append(files, file)
		}
	}
	return files
}

// checkMount returns the reason why the job cannot run in the namespace that the mount needs, or nil.
func (r *resolver) checkMount() error {
	switch {
	case r.hasImage():
		return errors.New("the job has an image")
	case r.job.Once != nil:
		return errors.New("the ranks of an MPI program could not share memory")
	}

	programs := r.calls.Programs()
	for _, name := range containerPrograms { // code in another language has its commands as lists of words
		if _, isNamed := r.read.Names[name]; isNamed {
			programs = append(programs, name)
		}
	}
	if slices.ContainsFunc(r.calls, isRemoteRsync) {
		programs = append(programs, "ssh")
	}
	for _, program := range programs {
		name := filepath.Base(program)
		if slices.Contains(containerPrograms, name) || slices.Contains(privilegedPrograms, name) {
			return fmt.Errorf("%s would not work with that mount", strings.TrimPrefix(name, "--use-"))
		}
	}
	return nil
}

// isRemoteRsync reports whether a call of rsync may start ssh. A word with an expansion may name a host.
func isRemoteRsync(call command.Call) bool {
	mayHaveHost := func(word string) bool { return word == "" || strings.Contains(word, ":") }
	return len(call.Words) > 0 && filepath.Base(call.Words[0]) == "rsync" && slices.ContainsFunc(call.Words, mayHaveHost)
}

var (
	// containerPrograms have a setuid part, or pass paths to a service that does not see the mount.
	containerPrograms = strings.Fields(`docker docker-compose podman nerdctl apptainer singularity enroot sudo sbatch qsub
		--use-singularity --use-apptainer`)
	// privilegedPrograms are like containerPrograms, but their names have other meanings too. Some refuse to run because the
	// files of root have another owner in a user namespace.
	privilegedPrograms = strings.Fields(`su doas pkexec newgrp sg mount umount fusermount fusermount3 sshfs ping crontab at
		ssh scp sftp srun salloc bsub systemd-run zorilla`)
)

// decideProjectPath sets Job.ProjectPath. It refuses a program that names the project's path, if that would lead
// neither to the workers' copy nor to the user's own files.
//
// Root is the project's directory as [resolver.findInProgram] has seen it.
func (r *resolver) decideProjectPath(p *project.Project, root string) error {
	namesRoot := r.read.Places.NamesRoot || p.PartsNeedMount()
	p.Args.MayMount = p.Args.MayMount && namesRoot // for the arguments of further tasks
	if !r.usesProjectPath && !namesRoot {
		return nil
	}
	wanted := &wire.ProjectPath{Path: p.Root, Identity: disk.Identity(p.Root)}
	if r.read.Places.LeavesRoot || r.read.Places.MayLeaveRoot {
		wanted.UsedAbove = []string{"*"} // any name
	}
	r.job.OwnPrograms = r.ownPrograms()
	err := cmp.Or(r.checkMount(), r.checkHiddenPaths(p))

	if !namesRoot {
		if r.hasOtherPaths() {
			wanted.Used = []string{"."} // the whole project
		}

		// A path that was not rewritten means the host's file. A higher root is sent only in part.
		hasRoot := func(word string) bool { return literals.HasPath(word, p.Root) }
		if err == nil && disk.IsInside(root, p.Root) && !slices.ContainsFunc(r.job.Args, hasRoot) {
			r.job.ProjectPath = wanted
		}
		return nil
	}

	wanted.PrefersOwn = r.prefersOwnProject(root)
	wanted.NamedBy = "the command"
	if source := r.read.Places.RootSource; source != "" {
		wanted.NamedBy = strings.ToValidUTF8(project.Shown(r.startDir(), source), "?")
	}
	if err == nil {
		r.job.ProjectPath = wanted
		return nil
	}
	if r.target.hasUsersFiles() && !r.hasImage() { // the path leads to the files that a local run would use
		return nil
	}
	err = fmt.Errorf("%s names the project's path %s, but the workers' copy cannot be mounted there: %w", wanted.NamedBy, root, err)
	err = hint.Errorf(err, "use paths that are relative to the project")
	return hint.Errorf(err, "if the path means each host's own files, add --set mount_project=false, or put that key in your sites file")
}

// checkHiddenPaths returns an error if the mount would hide more than the project, or a path in it that only a host has.
// Pilots check the command itself, but do not know the values of all tasks.
func (r *resolver) checkHiddenPaths(p *project.Project) error {
	if p.IsShared() {
		return fmt.Errorf("the program also needs other files of %s", p.Root)
	}
	if r.job.Sweep == nil || !r.target.Remote {
		return nil
	}

	for _, param := range r.job.Sweep.Params {
		for _, value := range param.Values {
			if strings.HasPrefix(value, p.Root+"/") && !exists(filepath.Dir(value)) {
				return fmt.Errorf("it would hide %s, which a task names", value)
			}
		}
	}
	return nil
}
