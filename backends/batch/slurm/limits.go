package slurm

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
)

// unset is the value of a limit that is not set. A limit of 0 is set, and allows no job.
const unset = math.MaxInt

// maxCoreMinutes is the largest limit on core minutes that a [time.Duration] can hold.
const maxCoreMinutes = int(math.MaxInt64 / time.Minute)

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
	coreMinutes        int  // the cores' part of GrpTRESRunMins
	overridesPartition bool // it has the flag OverPartQOS
}

// An association holds the terms on which the user's default account runs jobs.
type association struct {
	running, submitted jobLimit
	coreMinutes        int    // the cores' part of GrpTRESRunMins
	qos                string // the QOS of a job that requests none; empty if unknown
}

// setJobLimits sets MaxRunning, MaxSubmitted and MaxRunningTime for jobs with the user's default account and default QOS.
// It leaves them 0 if the association or a QOS is unknown, because the missing record could override the known ones.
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
			ofPartition = qos{running: noLimit, submitted: noLimit, coreMinutes: unset}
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

		minutes := firstSet(first.coreMinutes, second.coreMinutes, a.coreMinutes)
		if minutes <= maxCoreMinutes {
			q.MaxRunningTime = time.Duration(minutes) * time.Minute
		}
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
// The lines of own are "DefaultAccount|Account|Partition|DefaultQOS|QOS|MaxJobs|GrpJobs|MaxSubmitJobs|GrpSubmitJobs|GrpTRESRunMins".
// Those of parents are "GrpJobs|GrpSubmitJobs|GrpTRESRunMins", one for each account up to the root.
func parseAssociations(own, parents []string) map[string]association {
	groupRunning := unset
	groupSubmitted := unset
	groupMinutes := unset
	for _, line := range parents {
		p := strings.Split(line, "|")
		if len(p) != 3 {
			continue
		}
		groupRunning = min(groupRunning, parseLimit(p[0]))
		groupSubmitted = min(groupSubmitted, parseLimit(p[1]))
		groupMinutes = min(groupMinutes, parseCoreLimit(p[2]))
	}

	all := make(map[string]association)
	for _, line := range own {
		p := strings.Split(line, "|")
		if len(p) != 10 {
			continue
		}
		all[p[2]] = association{
			running:     jobLimit{user: parseLimit(p[5]), account: unset, group: min(parseLimit(p[6]), groupRunning)},
			submitted:   jobLimit{user: parseLimit(p[7]), account: unset, group: min(parseLimit(p[8]), groupSubmitted)},
			coreMinutes: min(parseCoreLimit(p[9]), groupMinutes),
			qos:         defaultQOS(p[3], strings.Split(p[4], ",")),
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

// parseQOS parses lines "Name|Flags|MaxJobsPU|MaxJobsPA|GrpJobs|MaxSubmitJobsPU|MaxSubmitJobsPA|GrpSubmitJobs|GrpTRESRunMins".
func parseQOS(lines []string) map[string]qos {
	all := make(map[string]qos)
	for _, line := range lines {
		p := strings.Split(line, "|")
		if len(p) != 9 || p[0] == "" {
			continue
		}
		all[p[0]] = qos{
			running:            jobLimit{user: parseLimit(p[2]), account: parseLimit(p[3]), group: parseLimit(p[4])},
			submitted:          jobLimit{user: parseLimit(p[5]), account: parseLimit(p[6]), group: parseLimit(p[7])},
			coreMinutes:        parseCoreLimit(p[8]),
			overridesPartition: slices.Contains(strings.Split(p[1], ","), "OverPartQOS"),
		}
	}
	return all
}

// parseCoreLimit returns the limit for cores in a list such as "cpu=600,gres/gpu=20".
func parseCoreLimit(list string) int {
	for item := range strings.SplitSeq(list, ",") {
		if text, ok := strings.CutPrefix(item, "cpu="); ok {
			return parseLimit(text)
		}
	}
	return unset
}

func parseLimit(text string) int {
	n, ok := batch.Number(text)
	if !ok {
		return unset
	}
	return n
}
