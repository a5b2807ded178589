package busy_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// The size of every trial.
const (
	nodes    = 3
	maxTasks = 12
	fewTasks = 4 // under a limit that may run them one after the other

	// A pilot costs about five core-seconds to start and stop. With tasks of this length, one that runs a single task can
	// still meet the limit on the charge.
	taskSeconds = 25
)

// A site is a generated cluster, with the sweep that runs on it.
type site struct {
	busy.Cluster
	sweep busy.Sweep

	minutes int      // the time limit that a task needs; the site's limits are near it
	filters []string // Lua conditions under which the submit filter rejects a job
}

// generate returns the site for a seed.
func generate(seed uint64) site {
	r := rand.New(rand.NewPCG(seed, 0))
	s := site{
		Nodes:      nodes,
		Accounting: true,
		Partition:  []string{"MaxTime=240"},
		minutes:    pick(r, 2, 5, 20),
	}
	kinds := []func(*rand.Rand){s.limitQOS, s.limitQOS, s.limitUser, s.limitPartition, s.addFilter}
	for range 1 + r.IntN(3) {
		pick(r, kinds...)(r)
	}
	if len(s.filters) > 0 {
		s.Filter = s.filterScript()
	}

	if r.IntN(2) == 0 {
		s.QOS = append(s.QOS, "Flags=DenyOnLimit")
	}
	if r.IntN(2) == 0 {
		s.Conf = append(s.Conf, "EnforcePartLimits=ALL")
	}

	s.Cores = pick(r, 2, 8, 8, 32)
	s.Wait = pick(r, 0, 0, 15*time.Second, 30*time.Second)
	s.Load = pick(r, "", fragments(pick(r, 1, s.Cores-1)), s.gap(), s.maintenance())

	s.sweep = busy.Sweep{Tasks: s.tasks(), Seconds: taskSeconds, Minutes: s.minutes, Timeout: sweepTimeout}
	if r.IntN(3) == 0 {
		s.omitWalltime(r)
	}
	return s
}

// tasks returns a number of tasks that a job array finishes in at most four rounds.
func (s *site) tasks() int {
	limitsTotal := func(setting string) bool {
		name, _, _ := strings.Cut(setting, "=")
		return slices.Contains([]string{"GrpTRESRunMins", "GrpTRES", "MaxJobs", "MaxSubmitJobs", "MaxTRESPerUser"}, name)
	}
	if slices.ContainsFunc(slices.Concat(s.QOS, s.User), limitsTotal) {
		return fewTasks
	}
	return maxTasks
}

// omitWalltime makes the user give no time limit. A job then gets the partition's default time if there is one, and
// otherwise its maximum.
func (s *site) omitWalltime(r *rand.Rand) {
	s.sweep.Minutes = 0
	if r.IntN(3) > 0 {
		s.Partition = append(s.Partition, fmt.Sprint("DefaultTime=", pick(r, 1, s.minutes-1)))
	}
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// timeLimit returns a limit in minutes that is near a task's own. Some are too short for it.
func (s *site) timeLimit(r *rand.Rand) int {
	return pick(r, s.minutes-1, s.minutes, s.minutes, s.minutes+1, 2*s.minutes)
}

// setting returns one of the limits that QOS and associations have in common.
func (s *site) setting(r *rand.Rand) string {
	return pick(r,
		fmt.Sprint("MaxWall=", s.timeLimit(r)),
		fmt.Sprint("MaxTRESMinsPerJob=cpu=", s.timeLimit(r)),
		fmt.Sprint("GrpTRESRunMins=cpu=", pick(r, 2, 3)*s.minutes),
		fmt.Sprint("GrpTRES=cpu=", pick(r, 1, 3)),
		fmt.Sprint("MaxJobs=", pick(r, 1, 2)),
		fmt.Sprint("MaxSubmitJobs=", pick(r, 2, 3, maxTasks)),
		"MaxTRESPerJob=cpu=1",
		"MaxTRESPerNode=cpu=1",
	)
}

func (s *site) limitQOS(r *rand.Rand) {
	s.QOS = append(s.QOS, pick(r, s.setting(r), s.setting(r), s.setting(r), "MaxTRESPerUser=cpu=1"))
}

func (s *site) limitUser(r *rand.Rand) { s.User = append(s.User, s.setting(r)) }

func (s *site) limitPartition(r *rand.Rand) {
	maxTime := fmt.Sprint("MaxTime=", s.timeLimit(r))
	s.Partition = append(s.Partition, pick(r, maxTime, maxTime, "MaxCPUsPerNode=1", "OverSubscribe=EXCLUSIVE", "Hidden=YES", "AllowAccounts=physics"))
}

// addFilter makes the submit filter reject jobs, with a message that Zorilla cannot know.
func (s *site) addFilter(r *rand.Rand) {
	s.filters = append(s.filters, pick(r,
		fmt.Sprint("job.time_limit > ", s.timeLimit(r)),
		"job.cpus_per_task > 1 and job.cpus_per_task ~= slurm.NO_VAL16",
		"job.comment == nil",
	))
}

// filterScript returns the text of job_submit.lua.
func (s *site) filterScript() string {
	var rules strings.Builder
	for i, condition := range s.filters {
		fmt.Fprintf(&rules, "if %s then slurm.log_user('see rule %d of the handbook'); return slurm.ERROR end\n", condition, i+1)
	}
	return fmt.Sprintf(`function slurm_job_submit(job, partitions, uid)
if job.name == 'other' then return slurm.SUCCESS end
%sreturn slurm.SUCCESS
end
function slurm_job_modify() return slurm.SUCCESS end
`, &rules)
}

// fragments returns a load that takes some cores of each node.
func fragments(cores int) string {
	return fmt.Sprintf("for n in $(seq %d); do other 3600 -t 60 -c %d -w tulip$n; done; await_others %[1]d", nodes, cores)
}

// freeMinutes returns the length of a gap. It has room for both trials, but no pilot fits that has time for two long tasks.
func (s *site) freeMinutes() int { return s.minutes + 6 }

// gap returns a load in which all nodes but one are free until a large job starts.
func (s *site) gap() string {
	return fmt.Sprintf("other 3600 -c %d -t %d; await_others 1; other 3600 -N %d --exclusive -t 60", s.Cores, s.freeMinutes(), nodes)
}

// maintenance returns a load in which all nodes are free until a reservation begins.
func (s *site) maintenance() string {
	return fmt.Sprintf("scontrol create reservation starttime=now+%dminutes duration=120 user=root flags=maint nodes=ALL", s.freeMinutes())
}
