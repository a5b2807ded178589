package sge

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that sets a job's variables, finds its time limit if none was requested, starts a multi-node
// job on each node, probes the site, and runs a command inside a running job.
var (
	//go:embed env.sh
	envText string
	//go:embed left.sh
	leftText string
	//go:embed spread.sh
	spreadText string
	//go:embed probe.sh
	probeText string
	//go:embed inside.sh
	insideText string
)

var idForm = lazyregexp.New(`^([1-9][0-9]{0,9})(?:\.([1-9][0-9]{0,8}))?$`)

// maxTasks is the maximum size of an array. The default of max_aj_tasks is 75000.
const maxTasks = 10_000

// present is shell code that succeeds if Grid Engine is configured on the host. It fails for PBS, and if
// the tools are installed without a cluster.
const present = `command -v qconf >/dev/null || exit 1
limit=; command -v timeout >/dev/null && limit="timeout 5"
case $($limit qconf -sss 2>&1) in *"unable to read qmaster name"*|*"environment variable SGE_ROOT"*) exit 1;; esac`

// gone matches the output of qdel for a job that has ended or is ending.
const gone = `does not exist|already in deletion|registered the job|has deleted job`

// Dialect returns the dialect of the Grid Engine family.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:        "sge",
		Title:       "Grid Engine",
		Tool:        "qsub",
		Paths:       []string{"/opt/sge/bin/lx-amd64", "/opt/gridengine/bin/lx-amd64", "/usr/local/sge/bin/lx-amd64", "/opt/uge/bin/lx-amd64"},
		Present:     present,
		Variables:   batch.SGEVariables,
		ID:          func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		MaxTasks:    maxTasks,
		JobName:     jobName,
		Submit:      submit,
		Unsure:      lazyregexp.New(`(?i)got no response|error reading answer list|failed receiving gdi|got (read|select) error`),
		IDs:         ids,
		Env:         env,
		Spread:      func(*batch.Job) string { return spreadText },
		Status:      func([]gat.JobID) string { return listJobs + "\n" },
		States:      states,
		Account:     account,
		Accounts:    accounts,
		NeedsLookup: func(st gat.JobStatus) bool { return st.State == gat.Held && strings.Contains(st.Reason, "E") },
		Cancel:      cancel,
		Gone:        lazyregexp.New("(?i)" + gone),
		Inside:      inside,
		Growing:     growing,
		Naming:      &batch.Naming{Script: namesText, Add: addName},
		Probe:       probeText,
		Facts:       facts,
		Faults:      faults,

		PrivateScript: true,
		ReadableSpool: true, // sge_execd writes each script with mode 0755

		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime, gat.FieldQueue,
				gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative, gat.FieldWarning,
			},
			Ignored: []gat.Field{gat.FieldDisk},
		},
	}
}

// jobName returns a name that starts with a letter and is not reserved. Grid Engine rejects a leading
// digit and reads a leading dash as a flag.
func jobName(name string) string {
	if c := name[0] | 0x20; c < 'a' || c > 'z' {
		return "j" + name
	}
	switch strings.ToUpper(name) {
	case "NONE", "ALL", "TEMPLATE":
		return "j" + name
	}
	return name
}

func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	site := siteFactsOf(j.Facts)
	native, err := batch.Native(r.Native)
	if err != nil {
		return nil, err
	}

	argv := []string{"qsub", "-terse", "-b", "n", "-sync", "n", "-S", "/bin/sh", "-N", j.Name, "-o", "/dev/null", "-j", "y", "-wd", "/"}
	// The check of -w e ignores the values that hosts report. It would therefore reject every memory
	// request at a site where memory is measured but not consumable.
	if !slices.Contains(native, "-w") && (r.Memory == 0 || site.memory().consumable != "NO") {
		argv = append(argv, "-w", "e")
	}
	if j.Count > 1 {
		argv = append(argv, "-t", fmt.Sprintf("1-%d", j.Count))
	}

	slots := 1
	if !slices.Contains(native, "-pe") {
		pe, n, err := site.environment(r)
		if err != nil {
			return nil, err
		}
		if pe != "" {
			argv = append(argv, "-pe", pe, fmt.Sprint(n))
			slots = n
		}
	}

	add := func(format string, values ...any) { argv = append(argv, "-l", fmt.Sprintf(format, values...)) }
	if r.Walltime > 0 {
		add("h_rt=%d", batch.Seconds(r.Walltime))
		if soft := r.Walltime - r.Warning; r.Warning > 0 && soft > 0 {
			add("s_rt=%d", batch.Seconds(soft))
		}
	}
	if r.Warning > 0 {
		argv = append(argv, "-notify") // sends SIGUSR2 before the job is killed for any reason
	}

	if r.Memory > 0 {
		memory := site.memory()
		bytes := r.Memory * int64(max(r.Nodes, 1))
		if memory.consumable != "JOB" { // the amount is for each slot
			bytes = (bytes + int64(slots) - 1) / int64(slots)
		}
		add("%s=%dM", memory.name, (bytes+1<<20-1)>>20)
	}

	if r.GPUs > 0 {
		gpus, err := site.gpus()
		if err == nil && gpus.consumable == "YES" { // the amount is for each slot
			add("%s=%d", gpus.name, (r.GPUs*max(r.Nodes, 1)+slots-1)/slots)
		} else if err == nil {
			add("%s=%d", gpus.name, r.GPUs)
		} else if len(native) == 0 { // the user's own flags may name the resource
			return nil, err
		}
	}

	if r.Exclusive {
		name, err := site.exclusive()
		if err != nil {
			return nil, err
		}
		add("%s=true", name)
	}

	if r.Constraint != "" {
		add("%s", r.Constraint)
	}
	if r.Queue != "" {
		argv = append(argv, "-q", r.Queue)
	}
	if r.Account != "" {
		argv = append(argv, "-P", r.Account)
	}

	return append(argv, native...), nil
}

func env(j *batch.Job) string {
	if j.Spec.Resources.Walltime > 0 {
		return envText
	}
	return envText + leftText
}

var (
	terse     = lazyregexp.New(`^([1-9][0-9]{0,9})(?:\.([0-9]+)-([0-9]+):([0-9]+))?$`)
	submitted = lazyregexp.New(`Your job(?:-array)? ([1-9][0-9]{0,9})(?:\.([0-9]+)-([0-9]+):([0-9]+))? \(`)
)

// ids extracts the job IDs from the output of qsub -terse, or from the sentence that is printed when a
// version or a wrapper ignores that flag.
func ids(out string, j *batch.Job) []gat.JobID {
	var found []gat.JobID
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		m := terse.FindStringSubmatch(line)
		if m == nil {
			m = submitted.FindStringSubmatch(line)
		}
		switch {
		case m == nil: // the line has no job ID
		case j.Count <= 1:
			found = append(found, gat.JobID(m[1]))
		default:
			for n := 1; n <= j.Count; n++ {
				found = append(found, gat.JobID(fmt.Sprintf("%s.%d", m[1], n)))
			}
		}
	}
	return found
}

// inside returns shell code that starts a task on one of the job's nodes, in the same way as a job in a
// parallel environment with control_slaves starts its own tasks. The node's execution daemon requires only
// the job's number. It accepts as many concurrent tasks as the job has slots on the node. The node
// connects back to this host on an arbitrary port, so this fails if a firewall blocks that.
func inside(id gat.JobID, node int) string {
	m := idForm.FindStringSubmatch(string(id))
	return fmt.Sprintf("gat_job=%s gat_task=%s gat_node=%d\n", m[1], m[2], node) + gat.EnterScript + gat.ScratchScript + insideText
}

// cancel returns a command line that runs one qdel for all plain jobs and one for each range of array
// tasks.
func cancel(ids []gat.JobID) []string {
	argv := []string{"qdel"}
	tasks := make(map[string][]int)
	var jobs []string
	for _, id := range ids {
		m := idForm.FindStringSubmatch(string(id))
		switch {
		case m == nil:
			argv = append(argv, string(id)) // not a real job ID, but the placeholder with which the command is displayed
		case m[2] == "":
			argv = append(argv, m[1])
		default:
			if tasks[m[1]] == nil {
				jobs = append(jobs, m[1])
			}
			n, _ := batch.Number(m[2])
			tasks[m[1]] = append(tasks[m[1]], n)
		}
	}

	if len(jobs) == 0 {
		return argv
	}

	var b strings.Builder
	b.WriteString("gat_s=0\n")
	if len(argv) > 1 {
		fmt.Fprintf(&b, "%s || gat_s=$?\n", strings.Join(argv, " "))
	}

	for _, job := range jobs {
		slices.Sort(tasks[job])
		list := slices.Compact(tasks[job])
		for len(list) > 0 {
			n := 1
			for n < len(list) && list[n] == list[n-1]+1 {
				n++
			}
			fmt.Fprintf(&b, "qdel %s -t %d-%d || gat_s=$?\n", job, list[0], list[n-1])
			list = list[n:]
		}
	}

	b.WriteString("exit $gat_s\n")
	return []string{"/bin/sh", "-c", b.String()}
}

var faults = []batch.Fault{
	{Match: lazyregexp.New(`(?i)unknown queue|queue .* does not exist|no such queue`), About: batch.Queue},
	{Match: lazyregexp.New(`(?i)project .* does not exist|no project|project .*(not|has no) (access|permission)|job rejected:.*project|needs? a project|enforce_project`), About: batch.Account},
	{Match: lazyregexp.New(`(?i)unknown resource|parallel environment .* does not exist|unknown option|invalid option|ERROR! -`), About: batch.NativeFlags},
	{Match: lazyregexp.New(`(?i)no suitable queues`), About: batch.Size},
	{Match: lazyregexp.New(`(?i)jobs are allowed per|only allows? .* jobs|max_u_jobs|max_jobs|job-array.* more tasks|job with more than \d+ tasks`), Class: gat.Transient, Hint: batch.HintJobLimit, JobLimit: true},
	{Match: lazyregexp.New(`(?i)not allowed to submit`), Class: gat.Transient, Hint: batch.HintJobLimit},
	{Match: lazyregexp.New(`(?i)unable to contact qmaster|cannot connect to qmaster|can.t connect|unable to send message to qmaster|got no response|unable to read qmaster name|error reading answer list|failed receiving gdi|commlib|can't (get|resolve)`), Class: gat.Transient, Hint: batch.HintUnavailable},
	{Match: lazyregexp.New(`(?i)no submit host|is no (submit|admin)|neither submit nor admin`), Class: gat.Denied, Hint: "use one of the cluster's submit hosts; qconf -ss lists them"},
	{Match: lazyregexp.New(`(?i)SGE_ROOT`), Class: gat.Permanent, Hint: "source Grid Engine's settings.sh in ~/.profile on the login host"},
}
