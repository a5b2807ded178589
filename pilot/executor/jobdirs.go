package executor

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// jobDirs is a worker's share of the directories that a site creates for each batch job.
type jobDirs struct {
	variables []string          // the site's variables with the worker's own directories, as K=V
	parts     map[string]string // the worker's subdirectory in each of the job's directories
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
	dirs.parts = make(map[string]string)
	for _, kv := range login {
		name, dir, _ := strings.Cut(kv, "=")
		followsTemp := name == slurmTemp || slices.Contains(tempNames, name)
		isUsersOwn := name == "HOME" || slices.Contains(host.fromSetup, kv)

		switch {
		case followsTemp && w.tempDir != "":
			dirs.variables = append(dirs.variables, name+"="+w.tempDir)
		case name == slurmTemp, !isUsersOwn && host.job.isScratch(name, dir):
			dirs.addPart(name, dir)
		}
	}

	log := l.attempt.log
	return func() {
		for _, part := range dirs.parts {
			if err := disk.Remove(part); err != nil {
				log.Warn("cannot remove temporary files", "error", err)
			}
		}
	}, nil
}

// addPart points the named variable to the worker's subdirectory of dir.
func (d *jobDirs) addPart(name, dir string) {
	if d.parts[dir] == "" {
		part, err := os.MkdirTemp(dir, "zorilla-")
		if err != nil {
			return // the worker cannot create files there either, so it shares none
		}
		d.parts[dir] = part
	}
	d.variables = append(d.variables, name+"="+d.parts[dir])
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
