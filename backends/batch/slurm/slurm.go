package slurm

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that sets a job's variables, finds the time limit that Slurm has chosen, checks whether it
// was cancelled, starts a multi-node job on each node, describes the rules for access, and probes the site.
var (
	//go:embed env.sh
	envText string
	//go:embed left.sh
	leftText string
	//go:embed cancelled.sh
	cancelledText string
	//go:embed spread.sh
	spreadText string
	//go:embed access.sh
	accessText string
	//go:embed probe.sh
	probeText string
)

// Slurm's default limits for one submission.
const (
	maxScript = 4 << 20 // max_script_size, in bytes
	maxTasks  = 1000    // MaxArraySize minus one
)

// present fails if Slurm's tools are installed but no cluster is configured. It succeeds if the controller
// is only unreachable.
const present = `limit=; command -v timeout >/dev/null && limit="timeout 5"
case $($limit sinfo -h -o %P 2>&1) in *"configuration source"*|*"fetch config"*|*"status file"*) exit 1;; esac`

var idForm = lazyregexp.New(`^([1-9][0-9]{0,9})(_[0-9]{1,9})?$`)

// gone matches the output of scancel for a job that has ended or is ending.
const gone = `invalid job id|already completing or completed|job/step already|does not exist`

// Dialect returns the dialect of Slurm.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:      "slurm",
		Title:     "Slurm",
		Tool:      "sbatch",
		Paths:     []string{"/opt/slurm/bin", "/usr/local/slurm/bin", "/opt/slurm/current/bin", "/cm/shared/apps/slurm/current/bin"},
		Present:   present,
		Variables: batch.SlurmVariables,
		ID:        func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		MaxScript: maxScript,
		MaxTasks:  maxTasks,
		Submit:    submit,
		Unsure:    lazyregexp.New(`(?i)zero bytes were transmitted|unexpected message received|error receiving`),
		IDs:       ids,
		Env:       env,
		Spread:    func(*batch.Job) string { return spreadText },
		Status:    func([]gat.JobID) string { return statusText },
		States:    states,
		Account:   account,
		Accounts:  accounts,
		Cancel:    func(ids []gat.JobID) []string { return append([]string{"scancel"}, texts(ids)...) },
		Gone:      lazyregexp.New("(?i)" + gone),
		Inside:    inside,
		Growing:   growing(),
		Naming:    &batch.Naming{Script: namesText, Add: addName},
		Probe:     accessText + probeText,
		Facts:     facts,
		Faults:    slices.Concat(limitFaults, faults),

		Explaining:      &batch.Explaining{IsAmbiguous: isAmbiguous, Script: waitingText + accessText, Parse: explain},
		ClusterVariable: "SLURM_CLUSTERS",
		TimeRanges:      true,
		RefusalHint:     refusalHint,
		PrivateScript:   true,

		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime, gat.FieldQueue,
				gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative, gat.FieldWarning,
			},
			Ignored: []gat.Field{gat.FieldDisk},
		},
	}
}

// knowsMemory returns false if the memory of no node is configured. Slurm then rejects any request for it.
func knowsMemory(f *batch.Facts) bool {
	if f == nil || len(f.Largest) == 0 {
		return true
	}
	return slices.ContainsFunc(f.Info.Queues, func(q gat.QueueState) bool { return q.NodeMemory > 0 })
}

func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	argv := []string{"sbatch", "--parsable", "--job-name=" + j.Name, "--output=/dev/null", "--error=/dev/null", "-D", "/",
		fmt.Sprintf("--nodes=%d", r.Nodes), "--ntasks-per-node=1"}
	add := func(format string, value any) { argv = append(argv, fmt.Sprintf(format, value)) }

	if j.Count > 1 {
		add("--array=1-%d", j.Count)
	}

	if r.Cores > 0 {
		add("--cpus-per-task=%d", r.Cores)
	}
	if r.Memory > 0 && knowsMemory(j.Facts) {
		add("--mem=%dM", (r.Memory+1<<20-1)>>20)
	}
	if r.GPUs > 0 {
		add("--gpus-per-node=%d", r.GPUs)
	}

	if r.Walltime > 0 {
		add("--time=%d", batch.Minutes(r.Walltime))
	}
	if r.MinWalltime > 0 {
		add("--time-min=%d", batch.Minutes(r.MinWalltime))
	}
	if r.Queue != "" {
		add("--partition=%s", r.Queue)
	}
	if r.Account != "" {
		add("--account=%s", r.Account)
	}
	if r.Constraint != "" {
		add("--constraint=%s", r.Constraint)
	}
	if r.Exclusive {
		argv = append(argv, "--exclusive")
	}

	if s := batch.Seconds(r.Warning); s > 0 {
		to := "B:" // signal the batch script, which forwards it
		if r.Shape == gat.Multi {
			to = "" // signal the job steps
		}
		argv = append(argv, fmt.Sprintf("--signal=%sUSR1@%d", to, min(s, 65535)))
	}

	native, err := batch.Native(r.Native)
	if err != nil {
		return nil, err
	}
	return mergeGPUFlags(append(argv, native...), version(j.Facts))
}

// refusalHint helps at clusters whose submit filter forbids --mem.
func refusalHint(r gat.Resources) string {
	if r.Memory == 0 {
		return ""
	}
	unit := int64(max(1, r.Cores)) << 20
	return fmt.Sprintf("if the cluster forbids --mem, add --set native=--mem-per-cpu=%dM, and do not set the site's key memory", (r.Memory+unit-1)/unit)
}

func version(f *batch.Facts) string {
	if f == nil {
		return ""
	}
	return f.Info.Version
}

// before reports whether a version such as 22.05.8 is older than major.minor.
func before(v string, major, minor int) bool {
	parts := append(strings.Split(v, "."), "", "")
	a, ok := batch.Number(parts[0])
	b, _ := batch.Number(parts[1])
	older := a < major || (a == major && b < minor)
	return ok && older
}

var (
	parsable  = lazyregexp.New(`^([1-9][0-9]{0,9})(?:;[A-Za-z0-9][A-Za-z0-9_.-]{0,62})?$`)
	submitted = lazyregexp.New(`Submitted batch job ([1-9][0-9]{0,9})`)
)

// ids extracts the job IDs from the output of sbatch --parsable, or from the sentence that is printed when
// a wrapper drops that flag. It ignores other lines, and the name of the cluster.
func ids(out string, j *batch.Job) (found []gat.JobID) {
	for line := range strings.Lines(out) {
		m := parsable.FindStringSubmatch(strings.TrimSpace(line))
		if m == nil {
			m = submitted.FindStringSubmatch(line)
		}

		switch {
		case m == nil: // the line has no job ID
		case j.Count <= 1:
			found = append(found, gat.JobID(m[1]))
		default:
			for n := 1; n <= j.Count; n++ {
				found = append(found, gat.JobID(fmt.Sprintf("%s_%d", m[1], n)))
			}
		}
	}
	return found
}

// env returns shell code that sets the job's variables.
func env(j *batch.Job) string {
	text := envText
	if j.Count > 1 { // use Slurm's array variables only in an array, because another job may have inherited them
		text += "GAT_JOB=${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID\n"
	}
	if j.MayBeArray { // the hub's submit script has removed inherited variables
		text += "[ -z \"$SLURM_ARRAY_TASK_ID\" ] || GAT_JOB=${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID\n"
	}
	text += cancelledText
	if r := j.Spec.Resources; r.Walltime == 0 || r.MinWalltime > 0 {
		text += leftText
	}
	return text
}

func texts(ids []gat.JobID) (list []string) {
	for _, id := range ids {
		list = append(list, string(id))
	}
	return list
}

// inside returns shell code that starts a step on one of the job's nodes. An array task has its own job
// number, which srun needs. The output is not line buffered.
func inside(id gat.JobID, node int) string {
	return fmt.Sprintf(`gat_j=$(squeue -h -r -j '%[1]s' -t running -o %%A </dev/null | head -n 1)
[ -n "$gat_j" ] || { echo "job %[1]s is not running" >&2; exit 1; }
gat_more=
srun --help 2>&1 </dev/null | grep -e --overlap >/dev/null && gat_more=--overlap
exec srun $gat_more --jobid="$gat_j" --relative=%[2]d --nodes=1 --ntasks=1 --quiet --unbuffered "$@"
`, id, node)
}

var faults = []batch.Fault{
	{Match: lazyregexp.New(`mutually exclusive`), Class: gat.Invalid, Hint: "remove one of these flags from the site's key native, or unset its SBATCH_ variable at the site"},
	{Match: lazyregexp.New(`(?i)invalid qos`), Class: gat.Invalid, Hint: hintQOS},
	{Match: lazyregexp.New(`(?i)invalid partition|partition specification|not permitted to use this partition|required partition not available`), About: batch.Queue},
	{Match: lazyregexp.New(`(?i)invalid account|account specified is invalid|invalid account or account/partition|(specify|requires?) (an )?(--)?account\b`), About: batch.Account},
	{Match: lazyregexp.New(`(?i)invalid feature|invalid constraint`), About: batch.Constraint},
	{Match: lazyregexp.New(`(?i)requested time limit is invalid|exceeds? (the )?(partition )?time limit|invalid time limit|PartitionTimeLimit`), About: batch.Walltime},
	{Match: lazyregexp.New(`(?i)node count specification|PartitionNodeLimit|too many nodes`), About: batch.Nodes},
	{Match: lazyregexp.New(`(?i)cpu count per node`), About: batch.Cores},
	{Match: lazyregexp.New(`(?i)memory specification can not|memory required by task is not available`), About: batch.Memory},
	{Match: lazyregexp.New(`(?i)invalid generic resource|invalid gres|gpus`), About: batch.GPUs},
	{Match: lazyregexp.New(`(?i)requested node configuration is not available|more processors requested`), About: batch.Size},
	{Match: lazyregexp.New(`(?i)unrecognized option|invalid option|unknown option|requires an argument|invalid license|invalid reservation|requested reservation`), About: batch.NativeFlags},
	{Match: lazyregexp.New(`(?i)script.*too (large|long|big)|other parameter too long`), Class: gat.Invalid, Hint: "name a directory that this host and the nodes share", Key: "shared"},
	{Match: lazyregexp.New(`(?i)invalid job array specification`), Class: gat.Invalid, Hint: batch.HintArraySize, JobLimit: true},
	{Match: lazyregexp.New(`(Max|Grp)SubmitJob`), Class: gat.Transient, Hint: batch.HintJobLimit, JobLimit: true},
	// Slurm's sentence about its accounting policy mentions the "job submit limit" whichever limit was violated.
	{Match: lazyregexp.New(`(?i)violates accounting/qos policy|MaxSubmit|submit limit`), Class: gat.Transient, Hint: batch.HintJobLimit},
	{Match: lazyregexp.New(`(?i)invalid user id|access/permission denied|group not permitted`), Class: gat.Denied},
	{Match: lazyregexp.New(`(?i)socket timed out|unable to contact slurm|slurm controller|backup controller|zero bytes were transmitted|unexpected message received|temporarily unable|configuration|munge|credential|step creation temporarily`), Class: gat.Transient, Hint: batch.HintUnavailable},
}
