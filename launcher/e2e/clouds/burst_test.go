package clouds_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func TestRunOnTwoInstances(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.start("sites check").end(0, `c7i\.large .*\$0\.11\d .*`+ec2.ListSource, "debian-13-amd64")
	if err := os.WriteFile(filepath.Join(u.dir, "large"), noise(10<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	run := u.start("run --max-cost 5 --input large -n 4", "id -un >who; "+gated)
	run.await(4, "working\n")
	t.Logf("the workers started %v after the command and %v after the last boot", time.Since(began), time.Since(u.running(2)[1].Booted))
	if left := fmt.Sprint(u.cloud.Leftovers()); left != "[Fleets Instances LaunchTemplates SecurityGroups Volumes]" {
		t.Errorf("the run has the resources %s", left)
	}
	u.open()
	run.end(0, `c7i\.large.* 16h .*c7i\.large.* 4h `, `\$0\.0`)
	if who, err := os.ReadFile(filepath.Join(u.dir, "zorilla-last/worker-3/who")); string(who) != "zorilla\n" {
		t.Errorf("a worker ran as %q, error %v; want zorilla", who, err)
	}
	u.start("receipt "+u.events()[0].Run).end(0, `\$0\.0`, `i-\w+ .*c7i\.large.*\$0\.00`)
	u.start("gc").end(0)
	if u.clean(2); len(u.cloud.Calls("GetProducts")) != 1 {
		t.Error("the price list was downloaded more than once")
	}
}

// While the cluster is full, an instance runs the sweep. Neither the instance nor the queued pilot remains.
func TestSmokeBurst(t *testing.T) {
	u := newUser(t, ec2test.Faults{}, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	cluster := u.grid.Clusters[0]
	free := cluster.Fill(t, time.Hour)
	u.sites(fmt.Sprintf("after = \"1s\"\n[site.tulip]\nurl = %q", e2e.QueueURL(cluster)))

	u.start("run --max-cost 5 --array 1-2", "echo {} >result").end(0)
	for _, task := range []string{"1", "2"} {
		got, err := os.ReadFile(filepath.Join(u.dir, "zorilla-last", "task-"+task, "result"))
		if want := task + "\n"; string(got) != want {
			t.Errorf("task %s wrote %q (error %v), want %q", task, got, err, want)
		}
	}
	if table, _ := os.ReadFile(filepath.Join(u.dir, "zorilla-last/tasks.csv")); bytes.Count(table, []byte(",sky,")) != 2 {
		t.Errorf("want both tasks in the cloud:\n%s", table)
	}
	if countEvents(u, func(s record.SiteChanged) bool { return s.Site == "tulip" && s.Submitted > 0 }) == 0 {
		t.Error("no pilot was submitted to the cluster")
	}

	u.clean(1)
	jobs, err := cluster.Jobs(t.Context())
	if err != nil || strings.Contains(strings.Join(jobs, "\n"), "of alice") {
		t.Errorf("the queue has %q (error %v), want no job of alice", jobs, err)
	}
	free()
	cluster.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, u.events()[0].Run)
}

func TestSpotNotice(t *testing.T) {
	u := newUser(t, ec2test.Faults{Fail: func(q url.Values) string {
		return map[bool]string{true: "InsufficientInstanceCapacity"}[q.Has("SpotOptions.AllocationStrategy") && !strings.HasSuffix(q.Get("ClientToken"), "-2")]
	}})
	u.sites("spot = true\ntype = [\"c7i.large\", \"c6i.large\"]\nprice = 0.1")
	run := u.start("run --max-cost 5 -n 2 --cores 2", "test ! -e state || cat state; trap 'echo resumed >state; exit' TERM; "+gated)
	run.await(2, "working\n")
	all := u.running(2)
	if all[0].Spot || !all[1].Spot {
		t.Fatalf("want the first on demand and the second spot: %+v", all)
	}
	u.cloud.Interrupt(all[1])
	run.await(1, "resumed\n")
	u.running(3) // the launcher leaves it to the provider to end the interrupted instance
	u.open()
	run.end(0, `c6i\.large`)
	if countEvents(u, func(p record.PilotChanged) bool { return p.Code == wire.ReasonSpotReclaimed }) == 0 {
		t.Error("no event reports that the provider reclaimed the instance")
	}
	u.clean(3)
}

func TestFiftyInstances(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	run := u.start("run --max-cost 50 -n 100", gated)
	u.running(50)
	run.Process.Signal(os.Interrupt)
	run.end(130)
	u.clean(50)
	if t.Log(len(u.cloud.Calls("")), "calls"); len(u.cloud.Calls("")) >= 60 {
		t.Error("want under 60 calls")
	}
}

// A session starts instances only when it has work. Its runs share one instance, until that has been
// idle for the session's time, and one spending cap.
func TestSession(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.start("up --max-cost 5 --idle 40s").end(0)
	u.running(0)
	u.start("run true").end(0, `c7i\.large`)
	<-time.After(10 * time.Second) // the user thinks
	u.start("run true").end(0)
	used := time.Now()
	u.start("run --max-cost 9 true").end(2, "--max-cost")
	u.start("ps").end(0, `default.*\$2\.[78]`) // the amount that is reserved for the instance
	if u.running(0); time.Since(used) < 38*time.Second {
		t.Errorf("the instance ended %v after the last job, want the idle time of 40s", time.Since(used))
	}
	u.start("down").end(0, `\b2 .*\$0\.0`)
	u.clean(1)
}
