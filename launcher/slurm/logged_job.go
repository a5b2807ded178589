package slurm

import (
	"strconv"
	"strings"
	"time"
)

// This file keeps what squeue and sacct tell of jobs.
//
//	slurm/last           the last job number that was given out
//	slurm/q-NAME/jobs    one line for each change of a job of one queue; a job's last line counts
//	slurm/q-NAME/lock    held while the queue's process lives
//
// Readers need no process to answer. A job that had not ended when its queue's process died reads as
// NODE_FAIL. A queue's directory is removed a week after its last change.

// State is one of the states that all programs know.
type State string

// The states.
const (
	Pending   State = "PENDING"
	Running   State = "RUNNING" // until the job's files are in their places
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

// A LoggedJob is a job, or one task of an array.
type LoggedJob struct {
	Number int
	Array  int // the number that sbatch has printed
	Task   int // -1: it is no task of an array

	Submit, Start, End int // Unix times; 0: not yet
	Exit               int

	Nodes, Cores int
	Megabytes    int // of memory; 0: not asked for
	Limit        int // seconds; 0: none

	State                         State
	Reason                        string // one of Slurm's words
	Host                          string
	Name, Partition, Comment, Dir string
	Stdout, Stderr                string // absolute paths

	Queue string // the directory of its queue; set by [ReadLogs]
}

// ID is the job's name for people and programs, such as 4101 or 4102_0.
func (j *LoggedJob) ID() string {
	if j.Task < 0 {
		return strconv.Itoa(j.Number)
	}
	return strconv.Itoa(j.Array) + "_" + strconv.Itoa(j.Task)
}

// Elapsed is for how many seconds the job has run.
func (j *LoggedJob) Elapsed(now time.Time) int {
	switch {
	case j.Start == 0:
		return 0
	case j.End == 0:
		return max(0, int(now.Unix())-j.Start)
	}
	return max(0, j.End-j.Start)
}

// fields lists the columns of a line. Lines are no JSON, which takes ten times as long to read.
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
