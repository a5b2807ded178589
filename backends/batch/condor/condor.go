package condor

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that submits a job script, sets a job's variables, probes the site, and lists and cancels
// jobs for a hub.
var (
	//go:embed submit.sh
	submitText string
	//go:embed env.sh
	envText string
	//go:embed probe.sh
	probeText string
	//go:embed growstatus.sh
	growStatus string
)

// HTCondor derives its default requests from the size of the executable, and they are too small for any
// pilot. These amounts replace them.
const (
	memoryPerCore = 1 << 30 // bytes, if the job requests no memory
	baseDisk      = 2 << 30 // bytes for programs and input files, in addition to the job's request
)

// maxTasks is the maximum number of jobs in one submission. The schedd stores a copy of the script for each.
const maxTasks = 1000

// removeWhen is the condition on which the schedd removes a job: it was evicted or held after its start,
// or it has been held for a day.
const removeWhen = "(NumJobStarts > 0 && (JobStatus == 1 || JobStatus == 5)) || (JobStatus == 5 && time() - EnteredCurrentStatus > 86400)"

// present succeeds on a host that runs a schedd or is configured to use one. It fails on an execute host
// and on a host that has only the tools.
const present = `condor_config_val DAEMON_LIST | grep -i -q SCHEDD || condor_config_val SCHEDD_HOST`

// gone matches the messages of condor_rm about jobs that it has removed, or that have already ended.
const gone = `not found|marked for removal|no jobs in the queue|find/remove all jobs|already completed`

var (
	idForm      = lazyregexp.New(`^[1-9][0-9]{0,8}\.(0|[1-9][0-9]{0,8})$`)
	accountForm = lazyregexp.New(`^[A-Za-z0-9_.-]*$`)
)

// variables lists the variables that HTCondor sets in a job. Other names that start with _CONDOR_ are
// configuration, or let HTCondor find a job's processes.
var variables = batch.Variables{
	Job: []string{"_CONDOR_JOB_*", "_CONDOR_MACHINE_AD", "_CONDOR_SCRATCH_DIR", "_CONDOR_SLOT", "_CONDOR_CHIRP_CONFIG",
		"*_NUM_THREADS"}, // HTCondor sets these to the cores of the whole pilot
}

// Dialect returns the dialect of HTCondor.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:          "condor",
		Title:         "HTCondor",
		Tool:          "condor_submit",
		Paths:         []string{"/opt/condor/bin", "/usr/local/condor/bin"},
		Present:       present,
		Variables:     variables,
		ID:            func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		MaxTasks:      maxTasks,
		Refuse:        refuse,
		Submit:        submit,
		PrivateScript: true,
		Unsure:        lazyregexp.New(`(?i)failed to spool|failed to commit job submission into the queue\.\s*$`),
		IDs:           ids,
		Env:           func(*batch.Job) string { return envText },
		Status:        status,
		States:        states,
		Account:       history,
		Accounts:      states,
		Cancel:        cancel,
		Gone:          lazyregexp.New(gone),
		Growing: &batch.Growing{
			ID:     `sed -n 's/^\([1-9][0-9]*\.0\) - .*/\1/p'`,
			Status: stateTable.Script(growStatus, listJobs),
			Cancel: batch.CancelScript(`condor_rm "$@"`, gone),
		},
		Probe:  probeText,
		Facts:  facts,
		Faults: faults,

		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldDisk, gat.FieldWalltime,
				gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative,
			},
			Ignored: []gat.Field{gat.FieldQueue, gat.FieldWarning}, // refuse accepts only the pool as a queue
		},
	}
}

func refuse(spec gat.JobSpec) error {
	r := spec.Resources
	if r.Queue != "" && r.Queue != poolName {
		return &gat.Error{
			Class: gat.Invalid,
			Op:    gat.OpSubmit,
			Err:   fmt.Errorf("the queue %q does not exist, because HTCondor has no queues", r.Queue),
			Hint:  "remove the key queue, and choose machines with --set constraint=EXPRESSION",
		}
	}
	if !accountForm.MatchString(r.Account) {
		return &gat.Error{
			Class: gat.Invalid,
			Op:    gat.OpSubmit,
			Err:   errors.New("an accounting group may contain only letters, digits, '_', '.' and '-'"),
			Key:   "account",
		}
	}
	return nil
}

// submit returns a command line that has the whole submit description in its arguments. Later commands
// replace earlier ones, so the user's native flags can change any of them.
func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	cores := max(r.Cores, 1)
	memory := mebibytes(cmp.Or(r.Memory, int64(cores)*memoryPerCore))

	requirements := "NumJobStarts == 0" // periodic_remove alone may come after the second start
	if r.Constraint != "" {
		requirements += " && (" + r.Constraint + ")"
	}
	cpus := strconv.Itoa(cores)
	if r.Exclusive {
		requirements += fmt.Sprintf(" && TARGET.Cpus == TARGET.TotalCpus && TARGET.Cpus >= %d", cores)
		cpus = "TARGET.Cpus"
	}
	if r.Exclusive && r.Memory == 0 {
		memory = "TARGET.Memory"
	}

	argv := []string{
		"/bin/sh", "-c", gat.ScratchScript + submitText, "sh",
		"batch_name=" + j.Name,
		"request_cpus=" + cpus,
		"request_memory=" + memory,
		"request_disk=" + mebibytes(baseDisk+r.Disk),
		"requirements=" + requirements,
		"periodic_remove=" + removeWhen,
	}

	if r.GPUs > 0 {
		argv = append(argv, fmt.Sprintf("request_gpus=%d", r.GPUs))
	}
	if r.Walltime > 0 {
		argv = append(argv, fmt.Sprintf("allowed_job_duration=%d", batch.Seconds(r.Walltime)))
	}
	if r.Account != "" {
		argv = append(argv, "accounting_group="+r.Account)
	}

	native, err := batch.Native(r.Native)
	argv = append(argv, native...)
	return append(argv, "-queue", strconv.Itoa(j.Count)), err
}

// mebibytes formats n bytes in MiB, rounded up.
func mebibytes(n int64) string { return fmt.Sprintf("%dM", (n+1<<20-1)>>20) }

// terse matches the output of condor_submit -terse: the first and the last job of a cluster.
var terse = lazyregexp.New(`^([1-9][0-9]{0,8})\.0 - ([1-9][0-9]{0,8})\.([0-9]{1,9})$`)

func ids(out string, j *batch.Job) []gat.JobID {
	var found []gat.JobID
	for line := range strings.Lines(out) {
		m := terse.FindStringSubmatch(strings.TrimSpace(line))
		if m == nil || m[1] != m[2] {
			continue
		}
		last, _ := batch.Number(m[3])
		for process := range min(last+1, j.Count) {
			found = append(found, gat.JobID(fmt.Sprintf("%s.%d", m[1], process)))
		}
	}
	return found
}

func cancel(ids []gat.JobID) []string {
	argv := []string{"condor_rm"}
	for _, id := range ids {
		argv = append(argv, string(id))
	}
	return argv
}

var faults = []batch.Fault{
	{Match: lazyregexp.New(`(?i)parse error in expression:\s+requirements`), About: batch.Constraint},
	{Match: lazyregexp.New(`(?i)parse error in expression|usage: condor_submit|failed to open command file|invalid attribute name`), About: batch.NativeFlags},
	{Match: lazyregexp.New(`(?i)MAX_JOBS_PER_SUBMISSION`), Class: gat.Invalid, Hint: batch.HintArraySize, JobLimit: true},
	{Match: lazyregexp.New(`(?i)MAX_JOBS_PER_OWNER|MAX_JOBS_SUBMITTED`), Class: gat.Transient, Hint: batch.HintJobLimit, JobLimit: true},
	// A job fails one of the schedd's SUBMIT_REQUIREMENT_NAMES. The second line is the administrator's text.
	{Match: lazyregexp.New(`(?i)failed to commit job submission into the queue\.\s+ERROR: `), Class: gat.Invalid, Hint: "meet the pool's rule with --set cores=N, --set memory=SIZE or --set native=COMMAND=VALUE"},
	// HTCondor prints the same text for a missing token and for an expired one.
	{Match: lazyregexp.New(`(?i)authentication failed|failed to authenticate`), Class: gat.Denied, Hint: "your token or ticket may be missing or expired; renew it on the access point, and test it there with condor_q"},
	{Match: lazyregexp.New(`(?i)can't find address|failed to connect|failed to fetch ads`), Class: gat.Transient, Hint: batch.HintUnavailable},
}
