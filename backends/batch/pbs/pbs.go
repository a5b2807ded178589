package pbs

import (
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Shell code that sets a job's variables, finds its time limit if none was requested, starts a multi-node
// job on each node, queries and lists jobs, and probes the site.
var (
	//go:embed env.sh
	envText string
	//go:embed left.sh
	leftText string
	//go:embed spread.sh
	spreadText string
	//go:embed status.sh
	statusText string
	//go:embed list.sh
	listText string
	//go:embed probe.sh
	probeText string
)

var idForm = lazyregexp.New(`^([0-9]{1,12})(\[[0-9]{0,9}\])?(\.[A-Za-z0-9][A-Za-z0-9_.-]{0,200})?$`)

const (
	maxTasks = 1000 // max_array_size is 10000 by default
	maxName  = 230  // maximum bytes in a job name; 15 before PBS 13
)

// present is shell code that succeeds if PBS is configured on the host. It fails for Grid Engine and
// Torque, which also have a qsub.
const present = `[ -r "${PBS_CONF_FILE:-/etc/pbs.conf}" ] || exit 1
case $(qstat --version 2>&1) in *pbs_version*) ;; *) exit 1;; esac`

// gone matches the output of qdel for a job that has ended or is ending.
const gone = `has finished|unknown job id|request invalid for (state|finished)`

// Dialect returns the dialect of PBS Professional and OpenPBS.
func Dialect() *batch.Dialect {
	return &batch.Dialect{
		Name:      "pbs",
		Title:     "PBS",
		Tool:      "qsub",
		Paths:     []string{"/opt/pbs/bin", "/usr/pbs/bin", "/opt/pbs/default/bin"},
		Present:   present,
		Variables: batch.PBSVariables,
		ID:        func(id gat.JobID) bool { return idForm.MatchString(string(id)) },
		MaxTasks:  maxTasks,
		JobName:   jobName,
		Submit:    submit,
		Unsure:    lazyregexp.New(`(?i)batch protocol error|end of file`),
		IDs:       ids,
		Env:       env,
		Spread:    spread,
		Status:    func([]gat.JobID) string { return statusText + listText },
		States:    states,
		Account: func(ids []gat.JobID) string {
			// With -x, a server that has no job history returns nothing.
			return statusText + "gat_ask -x -t -f" + quoteIDs(ids) + " 2>/dev/null || {\necho '== jobs'\ngat_ask -t -f" + quoteIDs(ids) + " || exit\n}\n"
		},
		Accounts: accounts,
		Cancel:   func(ids []gat.JobID) []string { return append([]string{"qdel"}, texts(ids)...) },
		Gone:     lazyregexp.New("(?i)" + gone),
		Growing:  growing,
		Naming:   &batch.Naming{Script: namesText, Add: addName},
		Probe:    probeText,
		Facts:    facts,
		Faults:   faults,

		PrivateScript: true,

		Support: gat.Support{
			Fields: []gat.Field{
				gat.FieldCores, gat.FieldGPUs, gat.FieldMemory, gat.FieldWalltime, gat.FieldQueue,
				gat.FieldAccount, gat.FieldConstraint, gat.FieldExclusive, gat.FieldNative,
			},
			Ignored: []gat.Field{gat.FieldDisk, gat.FieldWarning},
		},
	}
}

// spread returns shell code that runs the script on each node. A script with files or input is marked as
// private, because it may contain a secret.
func spread(j *batch.Job) string {
	private := ""
	if len(j.Spec.Files)+len(j.Spec.Stdin) > 0 {
		private = "yes"
	}
	return "gat_private=" + private + "\n" + spreadText
}

func texts(ids []gat.JobID) []string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = string(id)
	}
	return all
}

// quoteIDs returns ids as quoted shell arguments. Unquoted, their brackets would be patterns.
func quoteIDs(ids []gat.JobID) string {
	var b strings.Builder
	for _, id := range ids {
		b.WriteString(" '" + string(id) + "'")
	}
	return b.String()
}

// jobName returns a name that starts with a letter and has at most maxName bytes. A truncated name ends
// with a digest, so that different names remain different.
func jobName(name string) string {
	if c := name[0] | 0x20; c < 'a' || c > 'z' {
		name = "j" + name
	}
	if len(name) > maxName {
		sum := sha256.Sum256([]byte(name))
		name = name[:maxName-9] + "-" + hex.EncodeToString(sum[:4])
	}
	return name
}

func submit(j *batch.Job) ([]string, error) {
	r := j.Spec.Resources
	argv := []string{"qsub"}
	if !before13(j.Facts) {
		// Without -f, qsub leaves a background process on this host for a minute, which holds its
		// connection to the server open.
		argv = append(argv, "-f")
	}

	// Without a host in the output paths, the node copies the output to this host with scp, even if the
	// path is /dev/null. If scp needs a password, the job occupies its node for another 95 s.
	argv = append(argv, "-N", truncateName(j.Name, j.Facts), "-S", "/bin/sh", "-o", "localhost:/dev/null", "-e", "localhost:/dev/null", "-j", "oe")
	if j.Count > 1 {
		argv = append(argv, "-J", fmt.Sprintf("1-%d", j.Count))
	}

	chunk := fmt.Sprintf("select=%d:ncpus=%d", r.Nodes, max(r.Cores, 1))
	if r.GPUs > 0 {
		chunk += fmt.Sprintf(":ngpus=%d", r.GPUs)
	}
	if r.Memory > 0 {
		chunk += fmt.Sprintf(":mem=%dmb", (r.Memory+1<<20-1)>>20)
	}
	if r.Constraint != "" {
		chunk += ":" + r.Constraint
	}
	argv = append(argv, "-l", chunk)

	switch {
	case r.Exclusive:
		argv = append(argv, "-l", "place=scatter:exclhost")
	case r.Nodes > 1:
		argv = append(argv, "-l", "place=scatter")
	}

	if r.Walltime > 0 {
		argv = append(argv, "-l", "walltime="+batch.HMS(r.Walltime))
	}
	if r.Queue != "" {
		argv = append(argv, "-q", r.Queue)
	}
	if r.Account != "" {
		argv = append(argv, "-A", r.Account)
	}

	native, err := batch.Native(r.Native)
	return append(argv, native...), err
}

// before13 reports whether the site is known to run a PBS version before 13.
func before13(f *batch.Facts) bool {
	if f == nil {
		return false
	}
	major, _, _ := strings.Cut(f.Info.Version, ".")
	n, ok := batch.Number(major)
	return ok && n < 13
}

// truncateName truncates name to 15 bytes for PBS versions that accept no more.
func truncateName(name string, f *batch.Facts) string {
	if most := 15; before13(f) && len(name) > most {
		return name[:most]
	}
	return name
}

var submitted = lazyregexp.New(`^([0-9]{1,12})(\[\])?(\.[A-Za-z0-9][A-Za-z0-9_.-]*)$`)

// ids extracts the job IDs from the output of qsub and ignores other lines.
func ids(out string, j *batch.Job) []gat.JobID {
	var found []gat.JobID
	for line := range strings.Lines(out) {
		m := submitted.FindStringSubmatch(strings.TrimSpace(line))
		switch {
		case m == nil: // the line has no job ID
		case m[2] == "" && j.Count <= 1:
			found = append(found, gat.JobID(m[0]))
		case m[2] != "" && j.Count > 1:
			for n := 1; n <= j.Count; n++ {
				found = append(found, gat.JobID(fmt.Sprintf("%s[%d]%s", m[1], n, m[3])))
			}
		}
	}
	return found
}

// env returns shell code that sets the job's variables. It first sets gat_ncpus to the cores that the job is known to have.
func env(j *batch.Job) string {
	r := j.Spec.Resources
	cores := r.Cores
	if strings.Contains(strings.Join(r.Native, " "), "select=") {
		cores = 0 // that flag replaces ours
	}

	text := fmt.Sprintf("gat_ncpus=%d\n", cores) + envText
	if r.Walltime == 0 {
		text += leftText
	}
	return text
}

var faults = []batch.Fault{
	{Match: lazyregexp.New(`(?i)would exceed.* on resource|max_queued_res`), Class: gat.Transient, Hint: batch.HintJobLimit},
	{Match: lazyregexp.New(`(?i)unknown queue|queue is not enabled|access to queue is denied|rejected by all possible destinations|no default queue|unauthorized request`), Class: gat.Denied, About: batch.Queue},
	{Match: lazyregexp.New(`(?i)invalid (account|project)|(account|project).*(is not valid|not found|required|denied)`), About: batch.Account},
	{Match: lazyregexp.New(`(?i)invalid in "select"|duplicated resource within`), Class: gat.Invalid, Hint: "name only further resources of a node", Key: "constraint"},
	{Match: lazyregexp.New(`(?i)cannot be used with "?select`), Class: gat.Invalid, Hint: "move a node's resources to the keys cores, memory, gpus and constraint", Key: "native"},
	{Match: lazyregexp.New(`(?i)walltime`), About: batch.Walltime},
	{Match: lazyregexp.New(`(?i)unknown resource: ngpus`), About: batch.GPUs},
	{Match: lazyregexp.New(`(?i)unknown resource: `), About: batch.Constraint}, // the colon appears only for resources in "select"
	{Match: lazyregexp.New(`(?i)illegally formed job identifier`), Class: gat.Invalid},
	{Match: lazyregexp.New(`(?i)unknown resource|illegal (attribute|option|-)|invalid option|unrecognized option`), About: batch.NativeFlags},
	{Match: lazyregexp.New(`(?i)exceeds.*resource limits|violates queue and/or server resource limits`), About: batch.Size},
	{Match: lazyregexp.New(`(?i)would exceed|limit on number of jobs|max_queued|maximum number of jobs`), Class: gat.Transient, Hint: batch.HintJobLimit, JobLimit: true},
	{Match: lazyregexp.New(`(?i)array.*(size|range)|max_array_size|non-rerunable array`), Class: gat.Invalid, Hint: batch.HintArraySize, JobLimit: true},
	{Match: lazyregexp.New(`jobscript_max_size`), Class: gat.Invalid, Hint: "name a directory that this host and the nodes share", Key: "shared"},
	{Match: lazyregexp.New(`(?i)(cannot|couldn't) connect to|no free connections|connection table full|pbs_iff|server shutting down|batch protocol error|end of file|no permission\.`), Class: gat.Transient, Hint: batch.HintUnavailable},
	{Match: lazyregexp.New(`(?i)bad [ug]id|(invalid|expired) credential`), Class: gat.Denied},
}
