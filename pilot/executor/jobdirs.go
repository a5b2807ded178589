package executor

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// jobDirs is a worker's share of the directories that a site creates for each batch job.
type jobDirs struct {
	variables []string // the site's variables with the worker's own directories, as K=V
	perTask   []string // in a sweep, the site's variables for which each task gets a subdirectory, as K=V
	temp      string   // the worker's subdirectory of [slurmTemp], if it has no other temporary directory
}

// slurmTemp is the variable in which many Slurm sites name a job's directory for temporary files.
const slurmTemp = "SLURM_TMPDIR"

// divideJobDirs gives the worker its own part of each directory that the site has created for the pilot's job. Programs
// use fixed names there, so the workers of a pilot would otherwise read each other's files.
func divideJobDirs(ctx context.Context, w *workerSettings, l *launch) (func(), error) {
	host := l.x.Environment
	login, err := host.get(ctx)
	if err != nil || l.plan.Root.IsIsolated() { // an isolated worker has neither the directories nor their variables
		return nil, err
	}

	dirs := &w.jobDirs
	var shared []string
	for _, kv := range login {
		name, dir, _ := strings.Cut(kv, "=")
		followsTemp := name == slurmTemp || slices.Contains(tempNames, name)
		isUsersOwn := name == "HOME" || slices.Contains(host.fromSetup, kv) || slices.Contains(w.program.Env, kv)

		switch {
		case followsTemp && w.tempDir != "":
			dirs.variables = append(dirs.variables, name+"="+w.tempDir)
		case name == slurmTemp:
			dirs.temp = makePart(dir, "zorilla-")
			dirs.variables = append(dirs.variables, name+"="+cmp.Or(dirs.temp, dir))
		case !isUsersOwn && host.job.isScratch(name, dir):
			shared = append(shared, kv)
		}
	}

	if l.kind == kindSweep {
		dirs.perTask = shared
		shared = nil
	}
	own, removeEmpty := makeParts(shared, "zorilla-")
	dirs.variables = append(dirs.variables, own...)

	log := l.attempt.log
	return func() {
		removeEmpty()
		if dirs.temp == "" {
			return
		}
		if err := disk.Remove(dirs.temp); err != nil {
			log.Warn("cannot remove temporary files", "error", err)
		}
	}, nil
}

// makeParts creates a subdirectory in the directory of each variable, and returns the variables with the new paths.
//
// The function removeEmpty removes only the subdirectories that the program has left empty. A site may keep a job's
// directory for results, so only the site can know whether the files in it may be deleted.
func makeParts(variables []string, prefix string) (own []string, removeEmpty func()) {
	parts := make(map[string]string)
	for _, kv := range variables {
		name, dir, _ := strings.Cut(kv, "=")
		if parts[dir] == "" {
			parts[dir] = makePart(dir, prefix)
		}
		own = append(own, name+"="+cmp.Or(parts[dir], dir))
	}

	return own, func() {
		for _, part := range parts {
			_ = syscall.Rmdir(part) // fails if the directory has files
		}
	}
}

// makePart returns a new subdirectory of dir, or "" if it cannot create one. A program cannot create files there either
// then, so it shares none.
func makePart(dir, prefix string) string {
	part, _ := os.MkdirTemp(dir, prefix)
	return part
}

// A pilotJob identifies the batch job in which the pilot runs. It has no numbers outside such a job.
type pilotJob struct {
	numbers []string // the job's number, and that of its array
	started time.Time
}

// currentPilotJob returns the batch job of this process.
func currentPilotJob() pilotJob {
	job := pilotJob{started: time.Now()}
	for _, name := range []string{"GAT_JOB", "GAT_JOB_NUMBER"} {
		if numbers := numbersIn(os.Getenv(name)); len(numbers) > 0 {
			job.numbers = append(job.numbers, numbers[0])
		}
	}
	return job
}

// numbersIn returns the sequences of digits in text.
func numbersIn(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r < '0' || r > '9' })
}

// maxPrologue is how long before a pilot's start the site may have created the directories of its job.
const maxPrologue = time.Hour

// scratchName matches the names that sites give to the variables for scratch directories.
var scratchName = lazyregexp.New(`SCRATCH|TMP|TEMP`)

// isScratch reports whether a variable names a directory that the site has created for the files of this job.
func (j pilotJob) isScratch(name, dir string) bool {
	hasNumber := slices.ContainsFunc(numbersIn(dir), func(n string) bool { return slices.Contains(j.numbers, n) })
	if !hasNumber || !filepath.IsAbs(dir) {
		return false
	}

	// On a new cluster, the number may be a coincidence, as for job 17 and /usr/lib/jvm/java-17.
	info, err := os.Stat(dir)
	if err != nil || j.started.Sub(info.ModTime()) > maxPrologue {
		return false
	}
	if scratchName.MatchString(name) {
		return true
	}

	// Programs need the files that the site has put there, such as the sockets in CUDA_MPS_PIPE_DIRECTORY.
	entries, err := os.ReadDir(dir)
	hasFiles := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() })
	return err == nil && !hasFiles
}
