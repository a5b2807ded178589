package clouds_test

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
)

func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func TestOneRun(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.start("sites check").end(0, `c7i.large costs \$0.11\d an hour .* Amazon's list`, "debian-13-amd64")
	if err := os.WriteFile(filepath.Join(u.dir, "large"), noise(10<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	run := u.start("run --max-cost 5 --input large -n 4", "id -un >who; "+gated)
	run.await(4, "working\n")
	t.Logf("workers run %v after the command, %v after the last boot", time.Since(began), time.Since(u.running(2)[1].Booted))
	if left := fmt.Sprint(u.cloud.Leftovers()); left != "[Fleets Instances LaunchTemplates SecurityGroups Volumes]" {
		t.Errorf("a run has %s", left)
	}
	u.open()
	run.end(0, "2 instances of c7i.large", "not home by", `cost at most \$0.0`)
	if who, err := os.ReadFile(filepath.Join(u.dir, "zorilla-last/worker-3/who")); string(who) != "zorilla\n" {
		t.Errorf("a worker ran as %q, %v", who, err)
	}
	u.start("receipt "+regexp.MustCompile(`run (\w+):`).FindStringSubmatch(run.said())[1]).end(0, `Cost at most \$0.0`, `instance i-\w+ \(c7i.large, at most \$0.00`)
	u.start("gc").end(0, "nothing is left")
	if u.clean(2); len(u.cloud.Calls("GetProducts")) != 1 {
		t.Error("prices are not kept")
	}
}

// Run alone and with -v, this tells how soon the first worker comes. The aims are 5 s after the
// boot, and 10 s after the wait.
func TestFirstWorker(t *testing.T) {
	const after = 5 * time.Second
	u := newUser(t, ec2test.Faults{})
	u.sites(fmt.Sprintf("after = %q", after))
	for i := range 3 {
		due := time.Now().Add(after)
		run := u.start("run --max-cost 1", gated)
		run.await(1, "working\n")
		booted := u.running(1)[i].Booted
		if t.Logf("a worker runs %v after the boot, %v after the wait", time.Since(booted), time.Since(due)); booted.Before(due) {
			t.Error("it has not waited")
		}
		u.open()
		run.end(0)
	}
	u.clean(3)
}

// A cluster is full, four instances come; its two nodes become free, two instances go.
func TestBurst(t *testing.T) {
	u := newUser(t, ec2test.Faults{}, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 2, Shared: "/shared"})
	cluster := u.grid.Clusters[0]
	free := cluster.Fill(t, time.Hour)
	u.sites(fmt.Sprintf("after = \"5s\"\n[site.tulip]\nurl = \"slurm+ssh://alice@%s\"\npilots = 2\ncores = 2", cluster.Head.Addr))
	began := time.Now()
	run := u.start("run --max-cost 5 --array 1-400%8", "test -e $(echo /)run/gate || sleep $((3 + $ZORILLA_TASK % 4))")
	run.await(1, "site sky: . of 4 pilots up")
	if t.Logf("the first pilot %v after the command", time.Since(began)); u.running(4)[0].Booted.Sub(began) < 5*time.Second {
		t.Error("it has not waited")
	}
	run.await(1, "site sky: 4 of 4 pilots up")
	free()
	u.running(2)
	u.open(cluster.Nodes...)
	run.end(0, "400 of 400 tasks done")
	table, _ := os.ReadFile(filepath.Join(u.dir, "zorilla-last/tasks.csv"))
	if !strings.Contains(string(table), "tulip") || regexp.MustCompile("warning|again|lost").MatchString(run.said()) {
		t.Errorf("want tasks at the cluster, and none cut off:\n%.500s", table)
	}
	u.clean(4)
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
	u.running(3) // the provider is to end it
	u.open()
	run.end(0, "takes the spot instance back", "too few of c6i.large on the spot market")
	u.clean(3)
}

func TestHeadIsLost(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*testbed.Host) error{
		"dies":       func(h *testbed.Host) error { return h.WriteFile("/run/powered-off", nil, 0o600) },
		"is cut off": (*testbed.Host).Cut,
	} {
		t.Run(name, func(t *testing.T) {
			u := newUser(t, ec2test.Faults{})
			u.sites("spot = true") // so the first is the head
			run := u.start("run --max-cost 5 -n 2 --cores 2", gated)
			run.await(2, "working\n")
			if err := lose(u.running(2)[0].Host); err != nil {
				t.Fatal(err)
			}
			run.await(3, "working\n")
			u.open()
			run.end(0, "takes over the hub")
			if u.clean(3); strings.Count(run.said(), "working\n") != 3 {
				t.Error("the other worker began again too")
			}
		})
	}
}

func TestLifetimeDrains(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.sites(`lifetime = "1m"`)
	u.start("run --max-cost 1", "test -e state && exit; trap 'echo >state; exit' TERM; "+gated).end(0)
	u.clean(2)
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

// A session rents when there is work, and its runs share one instance and one cap.
func TestSession(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.start("up --max-cost 5").end(0, "is up, with 0 slots")
	u.start("run true").end(0, "1 instance of")
	u.start("run true").end(0)
	u.start("run --max-cost 9 true").end(2, "has its own --max-cost")
	u.start("ps").end(0, `session default: .*at most \$1\.4`) // what is reserved for the instance
	u.start("down").end(0, `after 2 jobs.*at most \$0\.0`)
	u.clean(1)
}
