package slurm

import (
	"math"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

// unset is the value of a limit that is not set. A limit of 0 is set, and allows no job.
const unset = math.MaxInt

// A jobLimit holds the limits of a QOS or an association on either running or submitted jobs.
type jobLimit struct {
	user    int // MaxJobsPerUser of a QOS, or MaxJobs of an association
	account int // MaxJobsPerAccount of a QOS
	group   int // GrpJobs
}

var noLimit = jobLimit{user: unset, account: unset, group: unset}

// A qos is one of Slurm's qualities of service.
type qos struct {
	running, submitted jobLimit
	overridesPartition bool // it has the flag OverPartQOS
}

// An association holds the terms on which the user's default account runs jobs.
type association struct {
	running, submitted jobLimit
	qos                string // the QOS of a job that requests none; empty if unknown
}

// setJobLimits sets MaxRunning and MaxSubmitted for jobs with the user's default account and default QOS. It leaves
// them 0 if the association or a QOS is unknown, because the missing record could override the known ones.
func setJobLimits(queues []gat.QueueState, sections map[string][]string) {
	associations := parseAssociations(sections["associations"], sections["parents"])
	qualities := parseQOS(sections["qos"])
	partitions := settingsByPartition(sections["limits"])

	for i := range queues {
		q := &queues[i]
		a, ok := associations[q.Name]
		if !ok {
			a = associations[""]
		}

		ofJob, knowsJob := qualities[a.qos]
		ofPartition, knowsPartition := qualities[partitions[q.Name]["QoS"]]
		if partitions[q.Name]["QoS"] == "N/A" {
			ofPartition = qos{running: noLimit, submitted: noLimit}
			knowsPartition = true
		}
		if !knowsJob || !knowsPartition {
			continue
		}

		first := ofPartition
		second := ofJob
		if ofJob.overridesPartition {
			first, second = second, first
		}
		q.MaxRunning = effective(first.running, second.running, a.running)
		q.MaxSubmitted = effective(first.submitted, second.submitted, a.submitted)
	}
}

// effective returns the number of jobs that two QOS and an association allow together, or 0 if there is no limit.
// It follows Slurm's acct_policy.c: each limit comes from the first record that sets it, even if a later one is lower.
// A QOS with a limit for each user or for each account overrides the association's MaxJobs.
func effective(first, second, association jobLimit) int {
	ofQOS := min(firstSet(first.user, second.user), firstSet(first.account, second.account))
	own := firstSet(ofQOS, association.user)
	group := firstSet(first.group, second.group, association.group)

	jobs := min(own, group)
	if jobs == unset {
		return 0
	}
	return jobs
}

func firstSet(limits ...int) int {
	for _, n := range limits {
		if n != unset {
			return n
		}
	}
	return unset
}

// parseAssociations returns the associations by partition, with "" for the one that serves all other partitions.
// The lines of own are "DefaultAccount|Account|Partition|DefaultQOS|QOS|MaxJobs|GrpJobs|MaxSubmitJobs|GrpSubmitJobs".
// Those of parents are "GrpJobs|GrpSubmitJobs", one for each account up to the root.
func parseAssociations(own, parents []string) map[string]association {
	groupRunning := unset
	groupSubmitted := unset
	for _, line := range parents {
		running, submitted, _ := strings.Cut(line, "|")
		groupRunning = min(groupRunning, parseLimit(running))
		groupSubmitted = min(groupSubmitted, parseLimit(submitted))
	}

	all := make(map[string]association)
	for _, line := range own {
		p := strings.Split(line, "|")
		if len(p) != 9 {
			continue
		}
		all[p[2]] = association{
			running:   jobLimit{user: parseLimit(p[5]), account: unset, group: min(parseLimit(p[6]), groupRunning)},
			submitted: jobLimit{user: parseLimit(p[7]), account: unset, group: min(parseLimit(p[8]), groupSubmitted)},
			qos:       defaultQOS(p[3], strings.Split(p[4], ",")),
		}
	}
	return all
}

// defaultQOS returns the QOS that Slurm gives a job that requests none, or "" if the association may not use that QOS.
func defaultQOS(configured string, allowed []string) string {
	const fallback = "normal"
	switch {
	case configured != "":
		return configured
	case len(allowed) == 1:
		return allowed[0]
	case slices.Contains(allowed, fallback):
		return fallback
	}
	return ""
}

// parseQOS parses lines "Name|Flags|MaxJobsPU|MaxJobsPA|GrpJobs|MaxSubmitJobsPU|MaxSubmitJobsPA|GrpSubmitJobs".
func parseQOS(lines []string) map[string]qos {
	all := make(map[string]qos)
	for _, line := range lines {
		p := strings.Split(line, "|")
		if len(p) != 8 || p[0] == "" {
			continue
		}
		all[p[0]] = qos{
			running:            jobLimit{user: parseLimit(p[2]), account: parseLimit(p[3]), group: parseLimit(p[4])},
			submitted:          jobLimit{user: parseLimit(p[5]), account: parseLimit(p[6]), group: parseLimit(p[7])},
			overridesPartition: slices.Contains(strings.Split(p[1], ","), "OverPartQOS"),
		}
	}
	return all
}

func parseLimit(text string) int {
	n, ok := batch.Number(text)
	if !ok {
		return unset
	}
	return n
}
