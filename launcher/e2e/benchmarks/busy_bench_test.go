package benchmarks_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// A clusterShape is a sweep on a Slurm cluster with six nodes of two cores.
type clusterShape struct {
	tasks   int
	seconds float64 // of each task but the first
	first   float64 // seconds of the first task
	minutes int     // the time limit of a task
	load    string  // shell code that submits the jobs of another user, with the command "other"
	others  int     // the number of those jobs that run
}

var (
	shortTasks = clusterShape{tasks: 320, seconds: 0.5, first: 0.5, minutes: 1}
	slowTail   = clusterShape{tasks: 48, seconds: 10, first: 150, minutes: 4}
	fragments  = clusterShape{
		tasks: 24, seconds: 10, first: 10, minutes: 1, others: 6,
		load: "for n in 1 2 3 4 5 6; do other -w tulip$n -c 1 -t 30; done",
	}
	gap = clusterShape{
		tasks: 30, seconds: 20, first: 20, minutes: 1, others: 1,
		load: "other -w tulip1 -c 2 -t 4; other -N 6 --exclusive -t 30",
	}
)

// jobArray is the name of the contender that runs a sweep with sbatch --array.
const jobArray = "Slurm job array"

// time measures the time from the start of the command until the sweep has ended.
func (s clusterShape) time(t *tableRun) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		times, _ := s.measure(b, t)
		return times
	}
}

// charge measures the core time for which Slurm has allocated cores to the sweep.
func (s clusterShape) charge(t *tableRun) func(*testing.B) []timing {
	return func(b *testing.B) []timing {
		_, charges := s.measure(b, t)
		return charges
	}
}

// measure runs both contenders at once, each on a cluster of its own. Their tasks only sleep.
func (s clusterShape) measure(b *testing.B, t *tableRun) (times, charges []timing) {
	t.debian(b, "Slurm", "slurm-wlm")
	ours := s.start(b)
	theirs := s.start(b)
	s.occupy(b, ours)
	s.occupy(b, theirs)
	task := func(index string) string {
		return fmt.Sprintf("if [ %s = 1 ]; then sleep %g; else sleep %g; fi", index, s.first, s.seconds)
	}

	theirs.Head.Run(b, `runuser -u alice -- sbatch -Q -D / -o /dev/null -t "$1" --array "1-$2" --wrap "$3"`,
		fmt.Sprint(s.minutes), fmt.Sprint(s.tasks), task("$SLURM_ARRAY_TASK_ID"))
	began := time.Now()
	output(b, t.run(b, e2e.NewBenchIn(b, ours.Net), "--site", e2e.QueueURL(ours), "--walltime", fmt.Sprint(s.minutes, "m"),
		"--array", fmt.Sprint("1-", s.tasks), "sh", "-c", task("{}")))
	took := time.Since(began)
	theirs.Head.Await(b, commandTimeout, `[ -z "$(squeue -h -u alice)" ]`)

	_, ourCharge := slurmUsage(b, ours)
	theirTime, theirCharge := slurmUsage(b, theirs)
	fmt.Printf("%s: %s took %s and was charged %s; the array took %s and was charged %s\n", b.Name(), zorilla,
		formatTime(took), formatTime(ourCharge), formatTime(theirTime), formatTime(theirCharge))
	return []timing{{zorilla, took}, {jobArray, theirTime}}, []timing{{zorilla, ourCharge}, {jobArray, theirCharge}}
}

func (s clusterShape) start(b *testing.B) *testbed.Cluster {
	c := testbed.Clusters(b, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 6}).Clusters[0]
	c.Configure(b, "MinJobAge=3600\nSchedulerParameters=sched_interval=2,bf_interval=2,bf_resolution=10,batch_sched_delay=0")
	return c
}

func (s clusterShape) occupy(b *testing.B, c *testbed.Cluster) {
	c.Head.Run(b, `other() { runuser -u bob -- sbatch -Q -D / -o /dev/null "$@" --wrap 'sleep 1800'; }`+"\n"+s.load)
	c.Head.Await(b, time.Minute, `[ $(squeue -h -u bob -t R | wc -l) = "$1" ]`, fmt.Sprint(s.others))
}

// slurmUsage returns the time from the user's first submission to the end of the last job, and the core time of all those jobs.
// Slurm counts in whole seconds.
func slurmUsage(b *testing.B, c *testbed.Cluster) (span, charge time.Duration) {
	const script = `SLURM_TIME_FORMAT=%s squeue -h -r -u alice -t all -o '%V %S %e %C %N' | awk '
		NR == 1 || $1 < first { first = $1 }
		NF == 5 { charge += ($3 - $2) * $4; if ($3 > last) last = $3 }
		END { print last - first, charge }'`

	var seconds []time.Duration
	for field := range strings.FieldsSeq(c.Head.Run(b, script)) {
		n, err := strconv.Atoi(field)
		must(b, err)
		seconds = append(seconds, time.Duration(n)*time.Second)
	}
	return seconds[0], seconds[1]
}
