package slurm

import (
	"strconv"
	"strings"
	"time"
)

// State is the state of a job. It is limited to the Slurm states that all programs which submit jobs
// recognize.
type State string

// The states of a job, spelled as in Slurm.
const (
	Pending   State = "PENDING"
	Running   State = "RUNNING" // lasts until the job's files are in place on this machine
	Completed State = "COMPLETED"
	Failed    State = "FAILED"
	Cancelled State = "CANCELLED"
	Timeout   State = "TIMEOUT"
	NodeFail  State = "NODE_FAIL"
)

var shortStates = map[State]string{Pending: "PD", Running: "R", Completed: "CD", Failed: "F", Cancelled: "CA", Timeout: "TO", NodeFail: "NF"}

// Short returns the state's code, such as PD.
func (s State) Short() string { return shortStates[s] }

// Final reports whether a job in this state has ended.
func (s State) Final() bool { return s != Pending && s != Running }

// A LoggedJob is the entry of a job, or of one array task, in a [Log].
type LoggedJob struct {
	Number int
	Array  int // the job number that sbatch printed; for an array, that of its first task
	Task   int // the index in the array; -1 if the job is not an array

	Submit, Start, End int // Unix times; 0 means not yet
	Exit               int

	Nodes, Cores int
	Megabytes    int // requested memory; 0 means no request
	Limit        int // time limit in seconds; 0 means no limit

	State                         State
	Reason                        string // one of Slurm's reason codes
	Host                          string
	Name, Partition, Comment, Dir string
	Stdout, Stderr                string // absolute paths

	Queue string // the directory of its queue; set by [ReadLogs]
}

// ID returns the job's ID as Slurm shows it, such as 4101 or 4102_0.
func (j *LoggedJob) ID() string {
	if j.Task < 0 {
		return strconv.Itoa(j.Number)
	}
	return strconv.Itoa(j.Array) + "_" + strconv.Itoa(j.Task)
}

// Elapsed returns the number of seconds for which the job has run.
func (j *LoggedJob) Elapsed(now time.Time) int {
	switch {
	case j.Start == 0:
		return 0
	case j.End == 0:
		return max(0, int(now.Unix())-j.Start)
	}
	return max(0, j.End-j.Start)
}

// fields returns pointers to the numeric and text columns of the job's line in the log. Lines are not
// JSON, because JSON takes ten times as long to read.
func (j *LoggedJob) fields() ([11]*int, [9]*string) {
	return [...]*int{&j.Number, &j.Array, &j.Task, &j.Submit, &j.Start, &j.End, &j.Exit, &j.Nodes, &j.Cores, &j.Megabytes, &j.Limit},
		[...]*string{(*string)(&j.State), &j.Reason, &j.Host, &j.Name, &j.Partition, &j.Comment, &j.Dir, &j.Stdout, &j.Stderr}
}

func (j *LoggedJob) appendLine(b []byte) []byte {
	numbers, texts := j.fields()
	for _, n := range numbers {
		b = append(strconv.AppendInt(b, int64(*n), 10), '\t')
	}
	for _, s := range texts {
		b = append(strconv.AppendQuote(b, *s), '\t')
	}
	return append(b, '\n')
}

func (j *LoggedJob) parse(line string) (err error) {
	numbers, texts := j.fields()
	var word string
	for _, n := range numbers {
		word, line, _ = strings.Cut(line, "\t")
		if *n, err = strconv.Atoi(word); err != nil {
			return err
		}
	}
	for _, s := range texts {
		word, line, _ = strings.Cut(line, "\t")
		if *s, err = strconv.Unquote(word); err != nil {
			return err
		}
	}
	return nil
}
