package slurm

import (
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// waitingText is shell code that lists the user's waiting jobs, each with its ID, reason, partitions, account and QOS.
const waitingText = `echo '== waiting'
squeue -a -r -h -t PENDING -u "$(id -un)" -o '%i|%r|%P|%a|%q' || exit
`

var (
	// sizeOrAccess matches the reasons that Slurm gives both to a job that is too large and to one that a partition forbids.
	sizeOrAccess = lazyregexp.New(`^Partition(Config|NodeLimit)\b`)

	// ofOnePartition matches the reasons that a job also gets if only one of its partitions refuses it.
	ofOnePartition = lazyregexp.New(`^MaxMemPerLimit$|use this partition`)
)

func isAmbiguous(st gat.JobStatus) bool {
	return st.State == gat.Held && (sizeOrAccess.MatchString(st.Reason) || ofOnePartition.MatchString(st.Reason))
}

// explain parses the output of waitingText and access.sh.
func explain(out string) *batch.Listing {
	s := batch.Sections(out)
	a := parseAccess(s)

	var l batch.Listing
	for _, line := range s["waiting"] {
		p := strings.Split(line, "|")
		if len(p) != 5 {
			continue
		}
		j := waitingJob{reason: p[1], partitions: splitList(p[2]), account: p[3], qos: p[4]}
		st := state("PENDING", j.reason)
		if !isAmbiguous(st) {
			continue
		}
		st = j.correct(st, a)
		st.ID = gat.JobID(p[0])
		l.Add(st)
	}
	return &l
}

// A waitingJob is a line in the output of waitingText.
type waitingJob struct {
	reason       string
	partitions   []string
	account, qos string
}

// correct returns the true status of a job whose reason is ambiguous. The status st follows from that reason alone.
func (j waitingJob) correct(st gat.JobStatus, a access) gat.JobStatus {
	var refusals []refusal
	for _, partition := range j.partitions {
		r := a.check(partition, known(j.account), known(j.qos))
		if r.why != "" {
			refusals = append(refusals, r)
		}
	}

	isForbidden := len(refusals) > 0 && len(refusals) == len(j.partitions)
	mayConcernOne := len(refusals) > 0 || ofOnePartition.MatchString(j.reason)
	switch {
	case isForbidden && st.Key != "": // it must not be made smaller
		st.Reason = fmt.Sprintf("%s: the job, with the account %s, is not permitted in the partition %s, which is %s", j.reason, j.account, j.partitions[0], refusals[0].why)
		st.Key = ""
		st.Hint = refusals[0].hint
	case isForbidden: // Slurm's reason names the cause
	case len(j.partitions) > 1 && mayConcernOne:
		// Slurm shows the reason of the partition that it has tried last, while the job waits for its turn in another.
		return gat.JobStatus{State: gat.Queued, Exit: -1, Reason: j.reason + ", in one of the partitions " + strings.Join(j.partitions, ",")}
	}
	return st
}

// known returns a field of squeue as a list, which is empty if the field has no value.
func known(field string) []string {
	if field == "(null)" {
		return nil
	}
	return splitList(field)
}
