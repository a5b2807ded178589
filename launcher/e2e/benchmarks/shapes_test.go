package benchmarks_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// A shape is a sweep on a Slurm cluster, with the target that Zorilla must meet there.
type shape struct {
	name    string
	cluster busy.Cluster // by default with two nodes of eight cores
	sweep   busy.Sweep
	target  busy.Target

	needsProcessors bool // the contenders do more than sleep, so each must have the machine to itself
}

// Loads of other users, as in [busy.Cluster].
const (
	// singleCores takes one core of each node for half an hour.
	singleCores = `other 1800 -t 30 -w tulip1; other 1800 -t 30 -w tulip2; await_others 2`

	// scarceMemory leaves seven cores of each node, but memory for only four tasks of 1 GiB.
	scarceMemory = `other 1800 -t 30 -w tulip1 --mem 11500; other 1800 -t 30 -w tulip2 --mem 11500; await_others 2`

	// gap leaves 14 cores for four minutes, after which a job takes the whole cluster.
	gap = `other 240 -t 4 -w tulip1 -c 2; await_others 1; other 1800 -t 30 -N 2 --exclusive`

	// fullQueue fills the cluster, and keeps 40 s of work ahead of each new job.
	fullQueue = `fill() { other 20 -t 1 -c 2 --array 1-8; }
		fill; fill; await_others 8
		for round in $(seq 20); do sleep 20; fill; done </dev/null >/dev/null 2>&1 &`

	// eightAdvance lets the user's eight oldest waiting jobs start every 40 s. It imitates a cluster on which only
	// eight jobs of a user gain priority, and needs a [busy.Cluster.Wait] that outlasts the sweep.
	eightAdvance = `for round in $(seq 10); do
			sleep 40
			for job in $(squeue -h -r -u alice -t pending -S i -o '%i %r' | awk '$2 == "BeginTime" { print $1 }' | head -n 8); do
				scontrol update job=$job StartTime=now || true
			done
		done </dev/null >/dev/null 2>&1 &`
)

// shapes returns all shapes. Those that take longest come first.
func shapes() []shape {
	fourTimesAsFast := busy.Target{Time: 1.0 / 4}
	twiceAsFast := busy.Target{Time: 1.0 / 2}
	faster := busy.Target{Time: 1}
	level := busy.Target{Time: 1.1, Slack: 10 * time.Second}
	levelAndCheap := busy.Target{Time: 1.1, Slack: 10 * time.Second, Charge: 1.3}
	likeBaseline := busy.Target{Time: 1.1, Charge: 1.1} // a tenth allows for noise

	list := []shape{
		{
			name:    "eight-advance",
			cluster: busy.Cluster{Wait: 10 * time.Minute, Load: eightAdvance},
			sweep:   busy.Sweep{Tasks: 32, Seconds: 5, Minutes: 1},
			target:  twiceAsFast,
		},
		{
			name:    "queue-wait",
			cluster: busy.Cluster{Wait: 40 * time.Second, Load: singleCores},
			sweep:   busy.Sweep{Tasks: 80, Seconds: 10, Minutes: 1},
			target:  level,
		},
		{
			name:   "uneven",
			sweep:  busy.Sweep{Tasks: 48, Seconds: 4, Exceptions: map[int]float64{1: 100, 2: 100, 16: 100}, Minutes: 3},
			target: levelAndCheap,
		},
		{
			name:    "two-jobs",
			cluster: busy.Cluster{Accounting: true, QOS: []string{"MaxJobsPerUser=2"}},
			sweep:   busy.Sweep{Tasks: 32, Seconds: 5, Minutes: 1},
			target:  fourTimesAsFast,
		},
		{
			name:    "whole-nodes",
			cluster: busy.Cluster{Partition: []string{"OverSubscribe=EXCLUSIVE"}},
			sweep:   busy.Sweep{Tasks: 32, Seconds: 5, Minutes: 1},
			target:  fourTimesAsFast,
		},
		{
			name:    "full-queue",
			cluster: busy.Cluster{Load: fullQueue},
			sweep:   busy.Sweep{Tasks: 48, Seconds: 10, Minutes: 1},
			target:  level,
		},
		{
			name:    "gap",
			cluster: busy.Cluster{Load: gap},
			sweep:   busy.Sweep{Tasks: 48, Seconds: 20, Minutes: 1},
			target:  level,
		},
		{
			name:    "single-cores",
			cluster: busy.Cluster{Load: singleCores},
			sweep:   busy.Sweep{Tasks: 56, Seconds: 10, Minutes: 1},
			target:  level,
		},
		{
			name:    "no-walltime",
			cluster: busy.Cluster{Load: singleCores},
			sweep:   busy.Sweep{Tasks: 56, Seconds: 10},
			target:  level,
		},
		{
			name:    "scarce-memory",
			cluster: busy.Cluster{MemoryMiB: 16000, Load: scarceMemory},
			sweep:   busy.Sweep{Tasks: 32, Seconds: 10, Minutes: 1, MemoryMiB: 1024},
			target:  level,
		},
		{
			name:    "two-cores",
			cluster: busy.Cluster{Load: singleCores},
			sweep:   busy.Sweep{Tasks: 24, Seconds: 10, Minutes: 1, Cores: 2},
			target:  level,
		},
		{
			name:            "short",
			sweep:           busy.Sweep{Tasks: 320, Seconds: 0.5, Minutes: 1},
			target:          faster,
			needsProcessors: true,
		},
		{
			// Each pilot stores a copy of the input. A single node limits those copies to 16 GB.
			name:            "large-input",
			cluster:         busy.Cluster{Nodes: 1, PrivateTmp: true},
			sweep:           busy.Sweep{Tasks: 16, Seconds: 5, Minutes: 2, InputSize: 2e9, Timeout: 10 * time.Minute},
			target:          likeBaseline,
			needsProcessors: true,
		},
	}

	for i := range list {
		s := &list[i]
		s.cluster.Nodes = cmp.Or(s.cluster.Nodes, 2)
		s.cluster.Cores = 8
		s.sweep.Timeout = cmp.Or(s.sweep.Timeout, 200*time.Second)
	}
	return list
}

func shapeNamed(t testing.TB, name string) shape {
	for _, s := range shapes() {
		if s.name == name {
			return s
		}
	}
	t.Fatalf("there is no shape %q", name)
	return shape{}
}
