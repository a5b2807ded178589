package commands

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
)

// minJobAge is how long squeue still lists a job that has ended. It matches the value in
// [batchjob.Config].
const minJobAge = 5 * time.Minute

type job = *slurm.LoggedJob

// jobFields returns the fields of squeue. If long is set, it returns those of sacct and scontrol, which
// format times differently.
func (i *invocation) jobFields(long bool) fields[job] {
	unknown := "N/A"
	noHost := ""
	if long {
		unknown = "Unknown"
		noHost = "None assigned"
	}

	date := func(t int) string {
		if t == 0 {
			return unknown
		}
		return time.Unix(int64(t), 0).Format(timeLayout)
	}
	left := func(j job, used int) string {
		if j.Limit == 0 {
			return "UNLIMITED"
		}
		return clock(max(0, j.Limit-used), long)
	}

	return fields[job]{
		{"i", "JobID JobIDRaw JobArrayID", "JOBID", job.ID},
		{"A", "", "JOBID", func(j job) string { return strconv.Itoa(j.Number) }},
		{"F", "ArrayJobID", "ARRAY_JOB_ID", func(j job) string { return strconv.Itoa(j.Array) }},
		{"K", "ArrayTaskID", "ARRAY_TASK_ID", func(j job) string { _, task, _ := strings.Cut(j.ID(), "_"); return cmp.Or(task, "N/A") }},
		{"j", "JobName Name", "NAME", func(j job) string { return j.Name }},
		{"T", "State JobState", "STATE", func(j job) string { return string(j.State) }},
		{"t", "StateCompact", "ST", func(j job) string { return j.State.Short() }},
		{"r", "Reason", "REASON", func(j job) string { return j.Reason }},
		{"R", "ReasonList", "NODELIST(REASON)", func(j job) string {
			if j.State == slurm.Pending || j.Host == "" {
				return "(" + j.Reason + ")"
			}
			return j.Host
		}},
		{"N", "NodeList", "NODELIST", func(j job) string { return cmp.Or(j.Host, noHost) }},
		{"B", "BatchHost", "EXEC_HOST", func(j job) string { return cmp.Or(j.Host, "n/a") }},
		{"", "ExitCode DerivedExitCode exit_code", "EXIT_CODE", func(j job) string { return strconv.Itoa(j.Exit) + ":0" }},
		{"u", "User UserName UserId", "USER", always[job](slurm.User())},
		{"a", "Account", "ACCOUNT", always[job]("")},
		{"", "Cluster", "CLUSTER", always[job]("zorilla")},
		{"P", "Partition", "PARTITION", func(j job) string { return j.Partition }},
		{"k", "Comment", "COMMENT", func(j job) string { return j.Comment }},
		{"D", "NNodes NumNodes AllocNodes", "NODES", func(j job) string { return strconv.Itoa(j.Nodes) }},
		{"C", "NCPUS NumCPUs AllocCPUS ReqCPUS", "CPUS", func(j job) string { return strconv.Itoa(j.Cores) }},
		{"m", "ReqMem MinMemory", "MIN_MEMORY", func(j job) string { return strconv.Itoa(j.Megabytes) + "M" }},
		{"M", "Elapsed TimeUsed RunTime", "TIME", func(j job) string { return clock(j.Elapsed(i.now), long) }},
		{"", "ElapsedRaw", "TIME", func(j job) string { return strconv.Itoa(j.Elapsed(i.now)) }},
		{"l", "Timelimit", "TIME_LIMIT", func(j job) string { return left(j, 0) }},
		{"L", "TimeLeft", "TIME_LEFT", func(j job) string { return left(j, j.Elapsed(i.now)) }},
		{"V", "Submit SubmitTime", "SUBMIT_TIME", func(j job) string { return date(j.Submit) }},
		{"S", "Start StartTime", "START_TIME", func(j job) string { return date(j.Start) }},
		{"e", "End EndTime", "END_TIME", func(j job) string { return date(j.End) }},
		{"Z", "WorkDir", "WORK_DIR", func(j job) string { return j.Dir }},
		{"", "StdOut", "STDOUT", func(j job) string { return j.Stdout }},
		{"", "StdErr", "STDERR", func(j job) string { return j.Stderr }},
	}
}

// clock formats s seconds as 1:02 or 1-02:03:04. If long is set, it always includes the hours, as in
// 00:01:02.
func clock(s int, long bool) string {
	switch {
	case s >= 86400:
		return fmt.Sprintf("%d-%s", s/86400, clock(s%86400, true))
	case long:
		return fmt.Sprintf("%02d:%02d:%02d", s/3600, s/60%60, s%60)
	case s >= 3600:
		return fmt.Sprintf("%d:%02d:%02d", s/3600, s/60%60, s%60)
	}
	return fmt.Sprintf("%d:%02d", s/60, s%60)
}

func (i *invocation) squeue(args []string) error {
	o, _, err := readOptions(`noheader|h format|o= Format|O= jobs|j= states|t= name|n= partition|p= nodelist|w= long|l
		user|users|u= me array|r all|a account|A= clusters|M= qos|q= sort|S=`, args)
	if err != nil {
		return err
	}

	if !o.has("states") {
		o["states"] = []string{"PD,R"}
	}
	jobs, err := i.selectJobs(o["jobs"], i.now.Add(-minJobAge), o)
	if err != nil {
		return err
	}

	defaultFormat := "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
	if o.has("long") {
		defaultFormat = "%.18i %.9P %.8j %.8u %.9T %.10M %.10l %.6D %R"
	}

	columns := i.jobFields(false).columns(o, defaultFormat)
	if !o.has("noheader") {
		printTitles(i.stdout, columns)
	}
	printRows(i.stdout, columns, jobs)
	return nil
}

// laterStep matches the ID of a job step other than step 0, such as 17.1. Step 0 stands for the whole job,
// and sacct lists nothing for later steps. Otherwise Snakemake, which queries ten steps of a failed job,
// would show the same answer ten times.
var laterStep = lazyregexp.New(`^[\d_]+\.[1-9]\d*$`)

func (i *invocation) sacct(args []string) error {
	o, _, err := readOptions(`noheader|n parsable|p parsable2|P delimiter= format|fields|o= brief|b helpformat|e jobs|j= name= states|state|s=
		starttime|S= endtime|E= partition|r= nodelist|N= allocations|X user|uid|u= allusers|a allclusters|L duplicates|D clusters|M= accounts|A= units=`, args)
	if err != nil {
		return err
	}

	if o.has("helpformat") {
		for _, f := range i.jobFields(true) {
			if name, _, _ := strings.Cut(f.names, " "); name != "" {
				fmt.Fprintln(i.stdout, name)
			}
		}
		return nil
	}

	since, err1 := parseTime(cmp.Or(o.last("starttime"), "today"), i.now, false)
	until, err2 := parseTime(o.last("endtime"), i.now, false)
	jobs, err := i.selectJobs(o["jobs"], since, o)
	if err = errors.Join(err1, err2, err); err != nil {
		return err
	}

	jobs = slices.DeleteFunc(jobs, func(j job) bool { return !until.IsZero() && int64(j.Submit) > until.Unix() })
	if laterStep.MatchString(strings.Join(o["jobs"], ",")) {
		jobs = nil
	}

	columns := i.sacctColumns(o)
	if !o.has("noheader") {
		printTitles(i.stdout, columns)
		if columns[0].width > 0 {
			fmt.Fprint(i.stdout, line(columns, func(c *column[job]) string { return strings.Repeat("-", c.width) }))
		}
	}
	printRows(i.stdout, columns, jobs)
	return nil
}

// sacctWidths holds the default column widths that differ from 10. A negative width means that the value
// is left-aligned.
var sacctWidths = map[string]int{"JobID": -16, "JobIDRaw": -16, "ExitCode": 8, "NodeList": 15, "Submit": 19, "Start": 19, "End": 19, "Reason": 24, "WorkDir": 20}

func (i *invocation) sacctColumns(o options) (columns []column[job]) {
	names := o.list("format")
	if len(names) == 0 {
		names = strings.Fields("JobID JobName Partition Account AllocCPUS State ExitCode")
		if o.has("brief") {
			names = strings.Fields("JobID State ExitCode")
		}
	}

	all := i.jobFields(true)
	for _, one := range names {
		name, size, _ := strings.Cut(strings.TrimSpace(one), "%")
		col := column[job]{suffix: cmp.Or(o.last("delimiter"), "|")}
		col.field, name = all.named(name, "")
		col.title = name
		if !o.has("parsable") && !o.has("parsable2") {
			width := cmp.Or(number(size), sacctWidths[name], 10)
			col.width = min(max(width, -width, 1), maxWidth)
			col.right = width > 0
			col.mark = "+"
			col.suffix = " "
		}
		columns = append(columns, col)
	}

	if o.has("parsable2") {
		columns[len(columns)-1].suffix = ""
	}
	return columns
}
