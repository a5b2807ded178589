package busy

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// A Cluster describes a Slurm cluster with its rules and the jobs of other users. Its nodes are named tulip1, tulip2, and so on.
type Cluster struct {
	Nodes      int
	Cores      int  // of each node
	MemoryMiB  int  // of each node; if it is zero, Slurm does not allocate memory
	PrivateTmp bool // each job has its own /tmp

	Accounting bool          // QOS and User need this
	QOS        []string      // settings of the user's QOS
	User       []string      // settings of the user's association
	Partition  []string      // settings of the default partition, which otherwise allows an hour
	Conf       []string      // further lines of slurm.conf
	Filter     string        // the text of job_submit.lua
	Wait       time.Duration // each of the user's jobs waits at least this long

	// Load is shell code that root runs on the head node just before the sweep. It can call the functions in [loadFunctions].
	Load string
}

// loadFunctions is shell code that defines two commands:
//
//	other SECONDS FLAG...   submits a job of another user, whom none of the limits affect
//	await_others COUNT      waits until that many of those jobs run
const loadFunctions = `
other() { runuser -u bob -- sbatch -Q -J other -p batch -D / -o /dev/null --wrap "sleep $1" "${@:2}"; }
await_others() {
	for try in $(seq 120); do
		[ $(squeue -h -r -u bob -t R | wc -l) != "$1" ] || return 0
		sleep 0.5
	done
	return 1
}
`

// Files that all hosts of a site share.
const (
	recordDir = "/shared/record"
	taskLog   = recordDir + "/tasks" // a line for each finished task, with its index and the Unix time in nanoseconds
	loginLog  = recordDir + "/login" // a line for each of the user's scheduler commands on the login node
	jobLog    = recordDir + "/jobs"  // the same for the compute nodes
)

// A Site is a running [Cluster], for one sweep.
type Site struct {
	*testbed.Cluster
}

// Start starts the cluster and its load. The cluster stops when the test ends.
func (c Cluster) Start(t testing.TB) *Site {
	t.Helper()
	grid := testbed.Clusters(t, testbed.Spec{
		Name:        "tulip",
		System:      testbed.Slurm,
		Nodes:       c.Nodes,
		Cores:       c.Cores,
		MemoryMiB:   c.MemoryMiB,
		LimitMemory: c.MemoryMiB > 0,
		PrivateTmp:  c.PrivateTmp,
		Accounting:  c.Accounting,
		Shared:      "/shared",
		SharedHome:  true,
	})
	s := &Site{grid.Clusters[0]}

	if c.Accounting {
		c.setLimits(t, s.Head)
	}
	c.configure(t, s)
	c.wrapCommands(t, s)
	s.Head.Run(t, loadFunctions+c.Load)
	return s
}

// setLimits stores the user's limits in the database, and exempts the other user.
func (c Cluster) setLimits(t testing.TB, head *testbed.Host) {
	head.Run(t, "sacctmgr -i add qos free && sacctmgr -i modify user bob set qos=free defaultqos=free")

	// sacctmgr fails if a setting changes nothing.
	for _, setting := range c.QOS {
		head.Run(t, `sacctmgr -i modify qos normal set "$1" || sacctmgr -n show qos normal`, setting)
	}
	for _, setting := range c.User {
		head.Run(t, `sacctmgr -i modify user alice set "$1" || sacctmgr -n show user alice`, setting)
	}
}

// configure extends slurm.conf.
func (c Cluster) configure(t testing.TB, s *Site) {
	lines := []string{
		"MinJobAge=3600", // squeue must still list all jobs when the sweep has ended
		"SchedulerParameters=sched_interval=2,bf_interval=2,bf_resolution=10,batch_sched_delay=0",
		"SlurmdTimeout=120", // a busy machine must not make a node appear dead
		"PartitionName=main Nodes=ALL Default=YES MaxTime=60 " + strings.Join(c.Partition, " "),
	}
	lines = append(lines, c.Conf...)
	if c.Filter != "" {
		s.Head.Run(t, `printf %s "$1" >/etc/slurm/job_submit.lua && chmod 644 /etc/slurm/job_submit.lua`, c.Filter)
		lines = append(lines, "JobSubmitPlugins=lua")
	}
	s.Configure(t, strings.Join(lines, "\n"))
}

// wrapper is a script that replaces each of Slurm's commands. It logs the calls of the user, who owns the log, and delays
// that user's jobs. Its parameters are the log and the delay in seconds.
const wrapper = `#!/bin/sh
name=${0##*/} log=%s delay=%.0f
[ -O $log ] || exec /usr/bin/$name "$@"
echo $name >>$log
[ $name != sbatch ] || [ $delay = 0 ] || set -- --begin=now+$delay "$@"
exec /usr/bin/$name "$@"
`

// wrapCommands creates the logs, and installs the wrapper on all hosts.
func (c Cluster) wrapCommands(t testing.TB, s *Site) {
	s.Head.Run(t, `mkdir "$1"; shift; touch "$@"; chown alice "$@"`, recordDir, taskLog, loginLog, jobLog)

	for _, h := range s.Hosts() {
		log := jobLog
		if h == s.Head {
			log = loginLog
		}
		h.Run(t, `cd /usr/local/bin; printf %s "$1" >wrapper; chmod 755 wrapper
			for name in sbatch squeue scancel srun sinfo sacct sacctmgr scontrol; do ln -s wrapper $name; done`,
			fmt.Sprintf(wrapper, log, c.Wait.Seconds()))
	}
}

// NoLeftovers cancels the other user's jobs. It then fails the test if anything but the site's own logs remains.
func (s *Site) NoLeftovers(t testing.TB) {
	t.Helper()
	s.Head.Run(t, `scancel -u bob; dir=$1; shift; rm "$@"; rmdir "$dir"`, recordDir, taskLog, loginLog, jobLog)
	s.Cluster.NoLeftovers(t)
}

// lines returns the lines of one of the site's logs.
func (s *Site) lines(t testing.TB, log string) []string {
	t.Helper()
	data, err := s.Head.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' })
}
