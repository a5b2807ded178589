package clouds_test

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
)

// always fails all calls whose action has a word in it.
func always(word, code string) func(url.Values) string {
	return func(q url.Values) string { return map[bool]string{true: code}[strings.Contains(q.Get("Action"), word)] }
}

func (u *user) endpoint() string {
	return fmt.Sprintf("endpoint = %q\ntype = \"c7i.large\"\nprice = 0.1\n", u.cloud.URL)
}

// Lifetime and expiry each end an instance with the launcher dead. The provider's date is a day ahead
// of that of laptop and guest.
func TestClocks(t *testing.T) {
	t.Parallel()
	const ahead = 24 * time.Hour
	ended := func(u *user, by string) {
		if in := u.running(0)[0]; in.Ended != by {
			u.Errorf("ended by %s, want %s", in.Ended, by)
		}
		u.start("gc").end(0, " 0 left")
		u.clean(1)
	}
	t.Run("lifetime", func(t *testing.T) {
		u := newUser(t, ec2test.Faults{Ahead: ahead, Fail: always("Fleet", "InvalidAction")})
		u.sites(u.endpoint() + `lifetime = "1m"`)
		run := u.start("run --max-cost 1", gated)
		run.await(1, "(?s)the cap rests on.*working\n")
		run.kill()
		u.running(1)[0].Host.Exec(t.Context(), "pkill", "-STOP", "-u", "zorilla") // its agents hang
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

// With the launcher dead, the instance whose results are home ends, and the one that still has some stays.
func TestIdleWithoutLauncher(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	u.sites("idle = \"15s\"\nspot = true")
	run := u.start("run -v --max-cost 5 -n 2 --cores 2", gated)
	run.await(2, "working\n")
	second := u.running(2)[1].Host
	second.Exec(t.Context(), "mkdir", "/run/zorilla/ask/finish.new") // the launcher cannot send its pilot away
	second.WriteFile("/run/gate", nil, 0o644)
	run.await(1, `worker \d.* done`)
	run.kill()
	u.open()
	all := u.running(1)
	if agents, _ := all[0].Host.Exec(t.Context(), "pgrep", "-c", "-f", " agent "); all[1].Ended != "poweroff" || string(agents) != "2\n" {
		t.Errorf("got %+v, and %q agents on the first", all, agents)
	}
	u.start("gc").end(0)
	u.clean(2)
}

func TestThrottledLostAndLate(t *testing.T) {
	codes := map[string][]string{
		"DescribeImages": {"RequestLimitExceeded"}, "CreateSecurityGroup": {ec2test.Lost}, "CreateLaunchTemplate": {ec2test.Lost},
		"CreateFleet": {"RequestLimitExceeded", ec2test.Lost}, "TerminateInstances": {ec2test.Lost}, "DeleteSecurityGroup": {ec2test.Lost},
	}
	u := newUser(t, ec2test.Faults{Lag: 15 * time.Second, Fail: func(q url.Values) (code string) {
		if list := codes[q.Get("Action")]; len(list) > 0 {
			code, codes[q.Get("Action")] = list[0], list[1:]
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

// Two launchers that share an account are killed between their call and its reply.
func TestKilledAndColleagues(t *testing.T) {
	ways := ec2test.Faults{NoBoot: true, Lag: time.Hour, Fail: func(q url.Values) string {
		return always("Fleet", "InvalidAction")(q) + always("RunInstances", ec2test.Lost)(q)
	}}
	u := newUser(t, ways)
	other, stranger := u.colleague(), u.colleague()
	stranger.sites(u.endpoint())
	for i, u := range []*user{u, other} {
		u.sites(u.endpoint())
		run := u.start("run --max-cost 1 true")
		u.running(i + 1)
		run.kill()
	}
	ways.Lag = 0
	u.cloud.Set(ways)
	stranger.start("gc").end(0, `of root@\S+ is left alone: .*1 instance.* is left alone`)
	u.running(2)
	u.start("gc").end(0, " 0 left", "is left alone")
	if all := u.running(1); all[1].Ended != "" {
		t.Error("it has ended the colleague's instance")
	}
	ways.Ahead = 5 * time.Hour
	u.cloud.Set(ways)
	stranger.start("gc").end(0, "was past its lifetime: removed .*1 instance")
	u.clean(2)
}

// Another account has nothing of the run, which does not make the run clean.
func TestGCWithAnotherAccount(t *testing.T) {
	u := newUser(t, ec2test.Faults{NoBoot: true})
	for i, more := range []string{"", u.endpoint()} {
		u.sites(more)
		run := u.start("run --max-cost 1 true")
		u.running(1)
		run.kill()
		u.cloud.Set(ec2test.Faults{OtherAccount: true})
		u.start("gc").end(3, "credentials are of account 999999999999")
		u.cloud.Set(ec2test.Faults{NoBoot: true})
		u.start("gc").end(0, " 0 left")
		u.clean(i + 1)
	}
}

func TestCredentialsExpireMeanwhile(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	run := u.start("run --max-cost 1", gated)
	run.await(1, "working\n")
	u.cloud.Set(ec2test.Faults{Fail: always("", "ExpiredToken")})
	u.open()
	run.end(0, "has not confirmed", "aws sso login", "zorilla gc")
	u.running(0)
	u.cloud.Set(ec2test.Faults{})
	u.start("gc").end(0, " 0 left")
	u.clean(1)
}

func TestBadInput(t *testing.T) {
	u := newUser(t, ec2test.Faults{})
	const run = "run --max-cost 1 true"
	for _, c := range []struct {
		flags, sites, action, code, want string
	}{
		{"run true", "max_cost = 1", "", "", "nobody has agreed"},
		{"run --max-cost 0.02 true", "", "", "", `\$0.02 does not buy one instance`},
		{run, "max_cost = 0.02", "", "", `\$0.02 does not buy one instance`},
		{"run --max-cost 1 --site ec2://eu-wset-1 true", "", "", "", "is no region"},
		{run, `profile = "nobody"`, "", "", `no credentials .* profile "nobody" of ~/.aws/credentials`},
		{run, `image = "ami-none"`, "", "", "ami-none"},
		{run, `image = "ami-fee"`, "", "", "a fee of its own"},
		{run, "image = \"ami-arm64\"\ntype = \"c7i.large\"", "", "", "ami-arm64 is for another"},
		{run, `type = "c7i.huge"`, "", "", "c7i.huge"},
		{run, `type = "c6i.large"`, "", "", "no known price"},
		{run, `subnet = "subnet-none"`, "", "", "subnet-none"},
		{run, "", "", "ExpiredToken", "aws sso login"},
		{run, "", "CreateFleet", "UnauthorizedOperation", `"Action": "ec2:CreateFleet"`},
		{run, "", "CreateFleet", "VcpuLimitExceeded", "a quota of the account"},
		{run, "", "DescribeFleets", "InvalidAction", "InvalidAction"}, // at Amazon nothing starts without the third clock
	} {
		u.sites(c.sites)
		u.cloud.Set(ec2test.Faults{Fail: always(c.action, c.code)})
		u.start(c.flags).end(3, c.want)
	}
	if n := len(u.cloud.Calls("CreateFleet")); n != 2 {
		t.Errorf("%d orders, want that refusals are final", n)
	}
	u.cloud.Set(ec2test.Faults{Fail: always("TerminateInstances", "UnauthorizedOperation")})
	u.start("sites check").end(1, `"ec2:TerminateInstances"`)
	u.cloud.Set(ec2test.Faults{Fail: always("GetProducts", "AccessDeniedException")})
	u.colleague().start("sites check").end(0, "the built-in table of 20")
	u.env = append(u.env, "AWS_ACCESS_KEY_ID=")
	u.start(run).end(3, "no credentials in AWS_ACCESS_KEY_ID")
	u.clean(0)
}

// A fleet takes the order, and tells only in its history why nothing comes.
func TestFleetStaysEmpty(t *testing.T) {
	u := newUser(t, ec2test.Faults{Empty: "VcpuLimitExceeded"})
	u.start("run --max-cost 1 true").end(3, "a quota of the account")
	u.clean(0)
}
