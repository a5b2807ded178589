package clouds_test

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// always returns a function that fails, with the given code, every API call whose action contains word.
func always(word, code string) func(url.Values) string {
	return func(q url.Values) string { return map[bool]string{true: code}[strings.Contains(q.Get("Action"), word)] }
}

func (u *user) endpoint() string {
	return fmt.Sprintf("endpoint = %q\ntype = \"c7i.large\"\nprice = 0.1\n", u.cloud.URL)
}

// After the launcher is killed, an instance is ended by its own lifetime, or by the expiry of its fleet.
// The provider's clock is a day ahead of those of the launcher and the instance.
func TestInstancesEndWithoutLauncher(t *testing.T) {
	t.Parallel()
	const ahead = 24 * time.Hour
	ended := func(u *user, by string) {
		if in := u.running(0)[0]; in.Ended != by {
			u.Errorf("the instance was ended by %s, want %s", in.Ended, by)
		}
		u.start("gc --yes zorilla-last").end(0)
		u.clean(1)
	}
	t.Run("lifetime", func(t *testing.T) {
		u := newUser(t, ec2test.Faults{Ahead: ahead, Fail: always("Fleet", "InvalidAction")})
		u.sites(u.endpoint() + `lifetime = "1m"`)
		run := u.start("run --max-cost 1", gated)
		run.await(1, "(?s)zorilla gc.*working\n")
		run.kill()
		u.running(1)[0].Host.Exec(t.Context(), "pkill", "-STOP", "-u", "zorilla") // suspend the instance's agents
		ended(u, "poweroff")
	})
	t.Run("expiry", func(t *testing.T) {
		u := newUser(t, ec2test.Faults{Ahead: ahead, NoBoot: true})
		u.sites(`lifetime = "1m"`)
		run := u.start("run --max-cost 1", gated)
		u.running(1)
		run.kill()
		if until, _ := time.Parse(time.RFC3339, u.cloud.Calls("CreateFleet")[0].Get("ValidUntil")); (time.Until(until) - ahead).Abs() > time.Minute {
			t.Errorf("the fleet expires at %v", until)
		}
		ended(u, "expiry")
	})
}

// After the launcher is killed, an instance whose results were downloaded ends, and one that still has
// results continues to run.
func TestIdleWithoutLauncher(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.sites("idle = \"15s\"\nspot = true")
	run := u.start("run -v --max-cost 5 -n 2 --cores 2", gated)
	run.await(2, "working\n")
	second := u.running(2)[1].Host
	second.Exec(t.Context(), "mkdir", "/run/zorilla/ask/finish.new") // prevents the launcher from releasing the instance
	second.WriteFile("/run/gate", nil, 0o644)
	u.await("a worker to finish", func() bool {
		return countEvents(u, func(w record.WorkerChanged) bool { return w.State == record.WorkerDone }) > 0
	})
	run.kill()
	u.open()
	all := u.running(1)
	if all[1].Ended != "poweroff" {
		t.Errorf("got the instances %+v, want the second powered off", all)
	}
	u.start("gc").end(0)
	u.running(1)
	u.start("attach").end(0)
	u.clean(2)
}

// A launcher that takes a run over collects the instance's results and terminates it, while the cluster stays full.
func TestAttachTakesInstancesOver(t *testing.T) {
	u := newUser(t, ec2test.Faults{}, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	cluster := u.grid.Clusters[0]
	cluster.Fill(t, time.Hour)
	u.sites(fmt.Sprintf("after = \"1s\"\n[site.tulip]\nurl = %q", e2e.QueueURL(cluster)))

	run := u.start("run --max-cost 5 --array 1-2", gated+"; echo {}")
	run.await(1, "tulip.* can now continue")
	run.await(1, "site sky: 1 of 1 pilot up")
	instance := u.running(1)[0].Host
	u.await("a task on the instance", func() bool {
		_, err := instance.Exec(t.Context(), "pgrep", "-f", "run/gate")
		return err == nil
	})
	run.kill()

	u.open()
	u.start("attach").end(0, "2 of 2 tasks done")
	u.clean(1)
}

func TestSurvivesThrottlingAndLostReplies(t *testing.T) {
	codes := map[string][]string{
		"DescribeImages": {"RequestLimitExceeded"}, "CreateSecurityGroup": {ec2test.Lost}, "CreateLaunchTemplate": {ec2test.Lost},
		"CreateFleet": {"RequestLimitExceeded", ec2test.Lost}, "TerminateInstances": {ec2test.Lost}, "DeleteSecurityGroup": {ec2test.Lost},
	}
	u := newUser(t, ec2test.Faults{Lag: 15 * time.Second, Fail: func(q url.Values) (code string) {
		if list := codes[q.Get("Action")]; len(list) > 0 {
			code = list[0]
			codes[q.Get("Action")] = list[1:]
		}
		return code
	}})
	u.start("run --max-cost 1 true").end(0)
	u.clean(1)
}

func TestInterruptedBeforeTheInstanceIsListed(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true, Lag: 8 * time.Second, Fail: always("Fleet", "InvalidAction")})
	u.sites(u.endpoint())
	run := u.start("run --max-cost 1 true")
	u.running(1)
	run.Process.Signal(os.Interrupt)
	run.end(130)
	u.clean(1)
}

// Two launchers that share an account are killed after their request for an instance and before the reply.
func TestGCSparesInstancesOfColleagues(t *testing.T) {
	faults := ec2test.Faults{NoBoot: true, Lag: time.Hour, Fail: func(q url.Values) string {
		return always("Fleet", "InvalidAction")(q) + always("RunInstances", ec2test.Lost)(q)
	}}
	u := newUser(t, faults)
	other := u.colleague()
	stranger := u.colleague()
	stranger.sites(u.endpoint())
	for i, u := range []*user{u, other} {
		u.sites(u.endpoint())
		run := u.start("run --max-cost 1 true")
		u.running(i + 1)
		run.kill()
	}
	faults.Lag = 0
	u.cloud.Set(faults)
	stranger.start("gc").end(0, `root@\S+.*root@\S+`)
	u.running(2)
	u.start("gc").end(0, `root@\S+`)
	if all := u.running(1); all[1].Ended != "" {
		t.Error("gc has ended the colleague's instance")
	}
	faults.Ahead = 17 * time.Hour // longer than the default lease
	u.cloud.Set(faults)
	stranger.start("gc").end(0)
	u.clean(2)
}

// With the credentials of another account, gc finds no resources of the run. It must not conclude that the
// run is clean.
func TestGCWithAnotherAccount(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	for i, more := range []string{"", u.endpoint()} {
		u.sites(more)
		run := u.start("run --max-cost 1 true")
		u.running(1)
		run.kill()
		u.cloud.Set(ec2test.Faults{OtherAccount: true})
		u.start("gc").end(3, "999999999999")
		u.cloud.Set(ec2test.Faults{NoBoot: true})
		u.start("gc").end(0)
		u.clean(i + 1)
	}
}

func TestCredentialsExpireDuringRun(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	run := u.start("run --max-cost 1", gated)
	run.await(1, "working\n")
	u.cloud.Set(ec2test.Faults{Fail: always("", "ExpiredToken")})
	u.open()
	run.end(0, "aws sso login", "zorilla gc")
	u.running(0)
	u.cloud.Set(ec2test.Faults{})
	u.start("gc").end(0)
	u.clean(1)
}

func TestBadInput(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	const run = "run --max-cost 1 true"
	for _, c := range []struct {
		flags, sites, action, code, want string
	}{
		{"run true", "max_cost = 1", "", "", "--max-cost 1"},
		{"run --max-cost 0.02 true", "", "", "", `\$0\.02`},
		{run, "max_cost = 0.02", "", "", `\$0\.02`},
		{"run --max-cost 1 --site ec2://eu-wset-1 true", "", "", "", "eu-wset-1"},
		{run, `profile = "nobody"`, "", "", `"nobody".*~/.aws/credentials`},
		{run, `image = "ami-none"`, "", "", "ami-none"},
		{run, `image = "ami-fee"`, "", "", "ami-fee"},
		{run, "image = \"ami-arm64\"\ntype = \"c7i.large\"", "", "", "ami-arm64"},
		{run, `type = "c7i.huge"`, "", "", "c7i.huge"},
		{run, `type = "c6i.large"`, "", "", `\bprice\b`},
		{run, `subnet = "subnet-none"`, "", "", "subnet-none"},
		{run, "", "", "ExpiredToken", "aws sso login"},
		{run, "", "CreateFleet", "UnauthorizedOperation", `"Action": "ec2:CreateFleet"`},
		{run, "", "CreateFleet", "VcpuLimitExceeded", "VcpuLimitExceeded"},
		{run, "", "DescribeFleets", "InvalidAction", "InvalidAction"}, // at Amazon, no instance starts without a fleet that expires
	} {
		u.sites(c.sites)
		u.cloud.Set(ec2test.Faults{Fail: always(c.action, c.code)})
		u.start(c.flags).end(3, c.want)
	}
	if n := len(u.cloud.Calls("CreateFleet")); n != 2 {
		t.Errorf("got %d CreateFleet calls, want 2, because a refusal is not retried", n)
	}
	u.cloud.Set(ec2test.Faults{Fail: always("TerminateInstances", "UnauthorizedOperation")})
	u.start("sites check").end(1, `"ec2:TerminateInstances"`)
	u.cloud.Set(ec2test.Faults{Fail: always("GetProducts", "AccessDeniedException")})
	u.colleague().start("sites check").end(0, `c7i\.large .*\$`)
	u.env = append(u.env, "AWS_ACCESS_KEY_ID=")
	u.start(run).end(3, "AWS_ACCESS_KEY_ID")
	u.clean(0)
}
