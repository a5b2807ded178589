package oar

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that submits a job script, cancels jobs, and sets a job's environment variables.
var (
	//go:embed submit.sh
	submitText string
	//go:embed cancel.sh
	cancelText string
	//go:embed env.sh
	envText string
)

const (
	maxTasks  = 1000
	maxScript = 40 << 10 // the encoded script must fit in a column of 64 KiB, even if it does not compress

	// maxWarning limits how long before the end of its wall time a job gets SIGTERM. OAR checks wall times every
	// 10 s. A pilot starts to leave earlier by its own timer, which does not know how long OAR took to start it.
	maxWarning = 15 * time.Second
)

// idForm excludes 0, which oarstat reads as "the job that I am running in".
var idForm = lazyregexp.New(`^[1-9][0-9]{0,8}$`)

// Dialect returns the dialect of OAR.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:      "oar",
		Title:     "OAR",
		Tool:      "oarsub",
		Present:   "oarsub -V", // fails without OAR's configuration file
		Variables: batch.Variables{Job: []string{"OAR_*"}, Keep: []string{"OAR_JOB_KEY_FILE"}},
		ID:        func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		MaxScript: maxScript,
		MaxTasks:  maxTasks,
		Submit:    submit,
		IDs:       ids,
		Env:       func(*batch.Job) string { return envText },
		Status:    func([]gat.JobID) string { return `oarstat -f -J -u "$(id -un)"` },
		States:    states,
		Account:   account,
		Accounts:  states,
		Cancel:    cancel,
		// For an unknown job, oardel prints that the job belongs to another user.
		Gone:   lazyregexp.New(`^Deleting the job|will be deleted|already killed|not the right user`),
		Probe:  "echo '== version'\noarsub -V || exit\necho '== nodes'\noarnodes -l\n",
		Facts:  facts,
		Faults: faults,

		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldWalltime, gat.FieldQueue, gat.FieldAccount,
				gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative, gat.FieldWarning,
			},
			Ignored: []gat.Field{gat.FieldMemory, gat.FieldDisk},
		},
	}
}

func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	// A job fails if its directory is missing on the node. The default is the current directory.
	argv := []string{"/bin/sh", "-c", submitText, "sh", "oarsub", "--name=" + j.Name, "-d", "/", "-O", "/dev/null", "-E", "/dev/null", "-l", resources(r)}
	if j.Count > 1 {
		argv = append(argv, fmt.Sprintf("--array=%d", j.Count))
	}
	if r.Warning > 0 {
		// A job has only one checkpoint signal. It is SIGTERM, because cancel.sh also sends it.
		// It comes after half of the warning time, so that a command with a timer of its own ends first.
		argv = append(argv, "--signal=15", fmt.Sprintf("--checkpoint=%d", batch.Seconds(min(r.Warning/2, maxWarning))))
	}

	if r.Queue != "" {
		argv = append(argv, "--queue="+r.Queue)
	}
	if r.Account != "" {
		argv = append(argv, "--project="+r.Account)
	}
	if r.Constraint != "" {
		argv = append(argv, "--property="+r.Constraint)
	}

	native, err := batch.Native(r.Native)
	return append(argv, native...), err
}

// resources returns the argument of oarsub -l. It is a path in the hierarchy of resources, in which each
// number applies to every unit of the level above.
func resources(r gat.Resources) string {
	text := "nodes=1"
	switch {
	case r.Exclusive: // the job gets the whole node
	case r.GPUs > 0:
		text += fmt.Sprintf("/gpu=%d", r.GPUs) // a GPU comes with all the cores that belong to it
	default:
		text += fmt.Sprintf("/core=%d", max(r.Cores, 1))
	}
	if r.Walltime > 0 {
		text += ",walltime=" + batch.HMS(r.Walltime)
	}
	return text
}

// ids extracts the job IDs from the output of oarsub. It ignores the negative numbers that report errors.
func ids(out string, _ *batch.Job) []gat.JobID {
	var found []gat.JobID
	for line := range strings.Lines(out) {
		id, ok := strings.CutPrefix(strings.TrimSpace(line), "OAR_JOB_ID=")
		if ok && idForm.MatchString(id) {
			found = append(found, gat.JobID(id))
		}
	}
	return found
}

func account(ids []gat.JobID) string {
	text := "oarstat -f -J"
	for _, id := range ids {
		text += " -j " + string(id)
	}
	return text
}

func cancel(ids []gat.JobID) []string {
	argv := []string{"/bin/sh", "-c", cancelText, "sh"}
	for _, id := range ids {
		argv = append(argv, string(id))
	}
	return argv
}

var faults = []batch.Fault{
	{Match: lazyregexp.New(`(?i)queue \S+ does not exist`), About: batch.Queue},
	{Match: lazyregexp.New(`(?i)bad resource request.*\bgpu\b`), About: batch.GPUs},
	{Match: lazyregexp.New(`(?i)bad resource request`), About: batch.Constraint},
	{Match: lazyregexp.New(`(?i)not enough resources`), About: batch.Size},
	{Match: lazyregexp.New(`(?i)unknown option|cannot recognize`), About: batch.NativeFlags},
	// Each site words its own admission rules. submit.sh prints the ID -2 if one of them rejects the job.
	{Match: lazyregexp.New(`(?is)(too many|quota|more than \d+[^\n]* jobs).*OAR_JOB_ID=-2\b`), Class: gat.Transient, Hint: batch.HintJobLimit, JobLimit: true},
	{Match: lazyregexp.New(`OAR_JOB_ID=-2\b`), Class: gat.Invalid, Hint: "follow the site's rule, for example with --set walltime=DURATION or --set queue=NAME"},
	{Match: lazyregexp.New(`(?i)DB connection error|cannot connect|to connect to`), Class: gat.Transient, Hint: batch.HintUnavailable},
}
