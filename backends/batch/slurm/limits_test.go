package slurm_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// The lines have the form that sacctmgr of Slurm 22.05 prints for probe.sh.
func TestJobLimits(t *testing.T) {
	t.Parallel()
	const (
		own    = "lab|lab|||normal|4||50||" // MaxJobs=4 MaxSubmitJobs=50
		normal = "normal||||||||\n"
		part   = "part||||||||\n"
	)
	for _, c := range []struct {
		name, own, parents, qos string
		running, submitted      int
	}{
		{"no limits", "lab|lab|||normal|||||", "||", normal + part, 0, 0},
		{"association", own, "||", normal + part, 4, 50},
		{"association of the partition", own + "\nlab|lab|p||normal|2||||", "||", normal + part, 2, 0},
		{"group limits above", own, "9||\n3|20|", normal + part, 3, 20},
		{"job QOS before association", own, "||", "normal||8||||||\n" + part, 8, 50},
		{"limit for each account before association", own, "||", "normal|||8|||60||\n" + part, 8, 60},
		{"partition QOS before job QOS", own, "||", "normal||8||||||\npart||20||||||", 20, 50},
		{"OverPartQOS", own, "||", "normal|DenyOnLimit,OverPartQOS|8||||||\npart||20||||||", 8, 50},
		{"different limits apply together", own, "||", "normal||||6||||\npart||20||||||", 6, 50},
		{"group limit of a QOS before the account's", own, "1||", "normal||||6||||\n" + part, 4, 50},
		{"default QOS", "lab|lab||high|high,normal|||||", "||", "high||5||||||\n" + normal + part, 5, 0},
		{"only QOS", "lab|lab|||high|||||", "||", "high||5||||||\n" + normal + part, 5, 0},
		{"no default QOS", "lab|lab|||high,low|4||||", "||", normal + part, 0, 0},
		{"unknown partition QOS", own, "||", normal, 0, 0},
		{"unknown association", "", "", "normal||8||||||\n" + part, 0, 0},
	} {
		f, err := slurm.Dialect().Facts("== partitions\np*|up|1:00|0/1/0/1|0/2/0/2\n== limits\nPartitionName=p QoS=part\n== accounts\n" +
			"== associations\n" + c.own + "\n== parents\n" + c.parents + "\n== qos\n" + c.qos)
		if err != nil {
			t.Fatal(err)
		}
		q := f.Info.Queues[0]
		if q.MaxRunning != c.running || q.MaxSubmitted != c.submitted {
			t.Errorf("got %d running and %d submitted jobs, want %+v", q.MaxRunning, q.MaxSubmitted, c)
		}
	}
}

func TestRunningTimeLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		own, parent, qos string
		want             time.Duration
	}{
		{"", "", "", 0},
		{"gres/gpu=5", "", "", 0},
		{"billing=5,cpu=600", "", "", 10 * time.Hour},
		{"cpu=600", "cpu=60", "", time.Hour},
		{"cpu=60", "", "cpu=600", 10 * time.Hour},
		{"cpu=999999999", "", "", 0},
	} {
		f, err := slurm.Dialect().Facts("== partitions\np*|up|1:00|0/1/0/1|0/2/0/2\n== limits\nPartitionName=p QoS=N/A\n== accounts\n" +
			"== associations\nlab|lab|||normal|||||" + c.own + "\n== parents\n||" + c.parent + "\n== qos\nnormal||||||||" + c.qos)
		if err != nil {
			t.Fatal(err)
		}
		if got := f.Info.Queues[0].MaxRunningTime; got != c.want {
			t.Errorf("got %v, want %+v", got, c)
		}
	}
}

func TestAtJobLimit(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	for reason, want := range map[string]bool{
		"QOSMaxJobsPerUserLimit": true,
		"QOSGrpJobsLimit":        true,
		"MaxJobsPerAccount":      true,
		"AssocMaxJobsLimit":      true,
		"AssocGrpJobsLimit":      true,
		"QOSMaxCpuPerUserLimit":  false,
		"JobArrayTaskLimit":      false,
	} {
		listing := "JOBID|STATE|REASON|NAME\n7_1|PENDING|" + reason + "|n\n"
		l, err := d.States(listing)
		if err != nil {
			t.Fatal(err)
		}
		batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"7_1": {State: gat.Queued, Exit: -1, Reason: reason, AtJobLimit: want}})
		batchtest.GrowStatus(t, d, "squeue", listing)
	}
}

// TestFreeNodes runs the probe on a cluster with 20,000 nodes.
func TestFreeNodes(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the probe uses its tools")
	const program = `#!/bin/sh
case "${0##*/} $*" in
sinfo*%F*) for p in large mixed full whole unlisted; do echo "$p|up|1:00|0/1/0/1|0/2/0/2"; done ;;
sinfo*AllocMem*)
	yes 'large mix 7/1/0/8 900 100' | head -n 20000
	echo 'large idle 0/8/0/8 900 0
mixed mix 6/2/0/8 900 900
mixed mix- 5/3/0/8 900 400
mixed idle~ 0/4/0/4 1 0
mixed idle* 0/8/0/8 900 0
mixed resv 0/8/0/8 900 0
mixed drng 1/7/0/8 900 0
full alloc 8/0/0/8 900 0
whole mix 1/7/0/8 900 0
whole idle 0/8/0/8 900 0' ;;
scontrol*partition) echo PartitionName=whole OverSubscribe=EXCLUSIVE ;;
scontrol*config) echo 'SelectTypeParameters = CR_CORE_MEMORY' ;;
esac
`
	bin := t.TempDir()
	for _, name := range []string{"sbatch", "sinfo", "scontrol", "sacctmgr"} {
		err := gattest.WriteProgram(filepath.Join(bin, name), []byte(program), 0o700)
		if err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.Command("/bin/sh", "-c", slurm.Dialect().Probe)
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH")}
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	if strings.Count(string(out), "\n") > 100 {
		t.Errorf("the probe printed %d bytes, want a summary", len(out))
	}
	f, err := slurm.Dialect().Facts(string(out))
	if err != nil {
		t.Fatal(err)
	}

	idle := []gat.NodeSize{{Cores: 8, Memory: 900 << 20}}
	want := map[string][]gat.NodeSize{
		"large": slices.Concat(idle, slices.Repeat([]gat.NodeSize{{Cores: 1, Memory: 800 << 20}}, gat.MaxFreeNodes-1)),
		"mixed": {{Cores: 4}, {Cores: 3, Memory: 500 << 20}},
		"full":  {},
		"whole": idle,
	}
	for _, q := range f.Info.Queues {
		free, isKnown := want[q.Name]
		if !slices.Equal(q.Free, free) || isKnown != (q.Free != nil) {
			t.Errorf("%s: got %#v, want %#v", q.Name, q.Free, free)
		}
	}
}
