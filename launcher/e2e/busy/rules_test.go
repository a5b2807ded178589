package busy_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// The work of every trial: tasks of one core and one second.
const (
	tasks = 12
	nodes = 3
)

// A site describes the rules and the load of a Slurm cluster with two cores on each node.
type site struct {
	minutes int // the time limit of a task

	qos       []string // settings of the user's QOS
	user      []string // settings of the user's association
	partition []string // settings of the default partition
	conf      []string // further lines of slurm.conf
	filters   []string // Lua conditions under which the submit filter rejects a job
	load      string   // shell code that occupies the cluster, as root
}

// generate returns the site for a seed.
func generate(seed uint64) site {
	r := rand.New(rand.NewPCG(seed, 0))
	s := site{minutes: pick(r, 2, 5, 20)}
	kinds := []func(*rand.Rand){s.limitQOS, s.limitQOS, s.limitUser, s.limitPartition, s.addFilter}
	for range 1 + r.IntN(3) {
		pick(r, kinds...)(r)
	}

	if r.IntN(2) == 0 {
		s.qos = append(s.qos, "Flags=DenyOnLimit")
	}
	if r.IntN(2) == 0 {
		s.conf = append(s.conf, "EnforcePartLimits=ALL")
	}
	s.load = pick(r, "", s.fragments(), s.gap(), s.maintenance())
	return s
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
		fmt.Sprint("MaxSubmitJobs=", pick(r, 2, 3, tasks)),
		"MaxTRESPerJob=cpu=1",
		"MaxTRESPerNode=cpu=1",
	)
}

func (s *site) limitQOS(r *rand.Rand) {
	s.qos = append(s.qos, pick(r, s.setting(r), s.setting(r), s.setting(r), "MaxTRESPerUser=cpu=1"))
}

func (s *site) limitUser(r *rand.Rand) { s.user = append(s.user, s.setting(r)) }

func (s *site) limitPartition(r *rand.Rand) {
	maxTime := fmt.Sprint("MaxTime=", s.timeLimit(r))
	s.partition = append(s.partition, pick(r, maxTime, maxTime, "MaxCPUsPerNode=1", "OverSubscribe=EXCLUSIVE", "Hidden=YES", "AllowAccounts=physics"))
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

// other submits a job of another user, whom none of the limits affect.
const other = "runuser -u bob -- sbatch -Q -J other -p batch --qos free -D / -o /dev/null --wrap 'sleep 3600'"

// awaitOthers returns shell code that waits until n jobs of the other user run.
func awaitOthers(n int) string {
	return fmt.Sprintf("\nuntil [ $(squeue -h -u bob -t R | wc -l) = %d ]; do sleep 0.5; done\n", n)
}

// fragments returns a load that leaves one core of each node.
func (s *site) fragments() string {
	return "for node in $(sinfo -h -N -p batch -o %N); do " + other + " -t 60 -c 1 -w $node; done" + awaitOthers(nodes)
}

// freeMinutes returns the length of a gap. It has room for both trials, but no pilot fits that has time for two long tasks.
func (s *site) freeMinutes() int { return s.minutes + 6 }

// gap returns a load in which all nodes but one are free until a large job starts.
func (s *site) gap() string {
	first := fmt.Sprintf("%s -c 2 -t %d", other, s.freeMinutes())
	return first + awaitOthers(1) + fmt.Sprintf("%s -N %d --exclusive -t 60", other, nodes)
}

// maintenance returns a load in which all nodes are free until a reservation begins.
func (s *site) maintenance() string {
	return fmt.Sprintf("scontrol create reservation starttime=now+%dminutes duration=120 user=root flags=maint nodes=ALL", s.freeMinutes())
}
