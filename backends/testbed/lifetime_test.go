package testbed_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// traces identifies the resources that must be released when a network is closed.
type traces struct {
	Dir  string
	Nets []string // network namespaces of the client and the hosts, as named in /proc

	held map[string]bool // /proc paths of this process's own descriptors for those namespaces
}

// hold opens the namespaces until the test ends. Otherwise the kernel could reuse their names for the
// namespaces of other tests during the search.
func (tr *traces) hold(t *testing.T) {
	t.Helper()
	tr.held = make(map[string]bool)
	wanted := make(map[string]bool)
	for _, net := range tr.Nets {
		wanted[net] = true
	}
	links, err := filepath.Glob("/proc/[0-9]*/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range links {
		if target, err := os.Readlink(link); err != nil || !wanted[target] {
			continue
		}
		f, err := os.Open(link)
		if err != nil {
			continue // the process has exited
		}
		t.Cleanup(func() { f.Close() })
		own := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd())
		if target, err := os.Readlink(own); err == nil {
			delete(wanted, target)
			tr.held[own] = true
		}
	}
	if len(wanted) > 0 {
		t.Errorf("no process is in the namespaces %v", wanted)
	}
}

func tracesOf(t *testing.T, f *testbed.Net) traces {
	t.Helper()
	tr := traces{Dir: filepath.Dir(f.Key)}
	out, err := f.Command(t.Context(), "readlink", "/proc/self/ns/net").Output()
	if err != nil {
		t.Fatal(err)
	}
	tr.Nets = append(tr.Nets, strings.TrimSpace(string(out)))
	for _, h := range f.Hosts() {
		out, err := h.Exec(t.Context(), "readlink", "/proc/1/ns/net")
		if err != nil {
			t.Fatal(err)
		}
		tr.Nets = append(tr.Nets, strings.TrimSpace(string(out)))
	}
	return tr
}

// find lists the traces that still exist. It examines every thread, open file and mount table of the
// machine.
func (tr traces) find(t *testing.T) []string {
	t.Helper()
	var found []string
	if _, err := os.Lstat(tr.Dir); err == nil {
		found = append(found, tr.Dir)
	}
	for _, pattern := range []string{"/proc/[0-9]*/task/*/ns/net", "/proc/[0-9]*/fd/*"} {
		links, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, link := range links {
			target, err := os.Readlink(link)
			if err != nil {
				continue // the process has exited
			}
			for _, net := range tr.Nets {
				if target == net && !tr.held[link] {
					found = append(found, link+" -> "+net)
				}
			}
		}
	}
	tables, err := filepath.Glob("/proc/[0-9]*/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		if b, err := os.ReadFile(table); err == nil && strings.Contains(string(b), tr.Dir) {
			found = append(found, table)
		}
	}
	return found
}

func (tr traces) gone(t *testing.T) {
	t.Helper()
	var found []string
	deadline := time.Now().Add(15 * time.Second)
	eventually(t, "the network's resources are released", func() bool {
		found = tr.find(t)
		if len(found) > 0 && time.Now().After(deadline.Add(-time.Second)) {
			t.Fatalf("resources still exist:\n%s", strings.Join(found, "\n"))
		}
		return len(found) == 0
	})
}

// interfaces returns the machine's network configuration, which a farm must not change.
func interfaces(t *testing.T) string {
	t.Helper()
	out, err := exec.Command("sh", "-c", "ip -o link; ip -o addr; ip route; ip netns").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestTwoFarmsAndClose(t *testing.T) {
	testbed.Require(t)
	before := interfaces(t)
	started := time.Now()
	a := testbed.SSH(t)
	t.Logf("starting a farm took %v", time.Since(started))
	b := testbed.SSH(t)
	if after := interfaces(t); after != before {
		t.Errorf("the machine's network changed from\n%s\nto\n%s", before, after)
	}
	for i, f := range []*testbed.Farm{a, b} {
		mark := fmt.Sprintf("farm-%d", i)
		if _, err := f.Plain.Exec(t.Context(), "sh", "-c", "echo $0 >/home/alice/mark", mark); err != nil {
			t.Fatal(err)
		}
	}
	for i, f := range []*testbed.Farm{a, b} {
		got := output(t, client(t, f, f.Plain, "alice"), "cat mark")
		if want := fmt.Sprintf("farm-%d\n", i); !strings.HasSuffix(got, want) {
			t.Errorf("farm %d: mark is %q, want %q", i, got, want)
		}
	}
	ofA := tracesOf(t, a.Net)
	ofB := tracesOf(t, b.Net)
	ofA.hold(t)
	ofB.hold(t)
	if len(ofA.find(t)) == 0 {
		t.Fatal("find reports no traces of a running network")
	}
	// The last of these commands are still starting when the farm is closed.
	var stragglers []*exec.Cmd
	for range 8 {
		cmd := a.Command(within(t, time.Minute), "sleep", "1004")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		stragglers = append(stragglers, cmd)
	}
	started = time.Now()
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	t.Logf("closing it took %v", time.Since(started))
	closed := time.Now()
	for _, cmd := range stragglers {
		cmd.Wait()
	}
	if took := time.Since(closed); took > load.Stretch(10*time.Second) {
		t.Errorf("a command outlived the farm by %v", took)
	}
	ofA.gone(t)
	output(t, client(t, b, b.Plain, "alice"), "true")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	ofB.gone(t)
}

const childEnv = "ZORILLA_TESTBED_TEST_CHILD"

// TestChild is not a test but the process that TestKilledProcess kills.
func TestChild(t *testing.T) {
	if os.Getenv(childEnv) == "" {
		t.Skip("runs in a process of TestKilledProcess only")
	}
	var f *testbed.Net
	switch os.Getenv(childEnv) {
	case "wan":
		f = testbed.WideArea(t, testbed.Place{Name: "east", Inner: 1, Outbound: testbed.Masquerade}, testbed.Place{Name: "west"}).Net
	case "clusters":
		g := testbed.Clusters(t, testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1, Shared: "/home"})
		must(t, g.Clusters[0].Head, `sbatch -o /dev/null --wrap "trap '' TERM HUP; sleep 1005"`)
		f = g.Net
	default:
		f = testbed.SSH(t).Net
	}
	host := f.Hosts()[0]
	for _, argv := range [][]string{{"sleep", "1005"}, {"sh", "-c", "trap '' TERM HUP; sleep 1006; sleep 1"}} {
		if err := f.Command(t.Context(), argv...).Start(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := host.ExecAs(t.Context(), "alice", "sh", "-c", "trap '' TERM HUP; setsid sleep 1007 </dev/null >/dev/null 2>&1 &"); err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(tracesOf(t, f))
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("\ntraces %s\n", b)
	<-t.Context().Done() // blocks until the process is killed or its timeout expires
}

func TestKilledProcess(t *testing.T) {
	testbed.Require(t)
	for _, of := range []string{"farm", "wan", "clusters"} {
		t.Run(of, func(t *testing.T) { killProcess(t, of) })
	}
}

// killProcess kills a test process that has started a network, and checks that the network is removed.
func killProcess(t *testing.T, of string) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command(self, "-test.run=^TestChild$", "-test.timeout=2m")
	child.Env = append(os.Environ(), childEnv+"="+of, testbed.Env+"=use")
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	var tr traces
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if b, ok := strings.CutPrefix(lines.Text(), "traces "); ok {
			if err := json.Unmarshal([]byte(b), &tr); err != nil {
				t.Fatal(err)
			}
			break
		}
		t.Log("child: ", lines.Text())
	}
	if tr.Dir != "" {
		tr.hold(t)
		if len(tr.find(t)) == 0 {
			t.Error("find reports no traces of a running network")
		}
	}
	child.Process.Kill()
	child.Wait()
	if tr.Dir == "" {
		t.Fatal("the child started no network")
	}
	killed := time.Now()
	tr.gone(t)
	t.Logf("the network was removed %v after the kill", time.Since(killed))
}

// A start that is cancelled at any moment leaves no files or mounts behind.
func TestCancelledStartLeavesNothing(t *testing.T) {
	testbed.Require(t)
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	failed := 0
	for d := time.Duration(0); d < 160*time.Millisecond; d += 20 * time.Millisecond {
		ctx, cancel := context.WithTimeout(t.Context(), d)
		f, err := testbed.Start(ctx)
		cancel()
		if err != nil {
			failed++
		} else if err := f.Close(); err != nil {
			t.Errorf("close after a start within %v: %v", d, err)
		}
		if left, err := os.ReadDir(tmp); err != nil || len(left) != 0 {
			t.Errorf("a start that was cancelled after %v left %v, %v", d, left, err)
		}
	}
	if failed == 0 {
		t.Error("no start failed, not even with a zero timeout")
	}
	tables, err := filepath.Glob("/proc/[0-9]*/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		if b, err := os.ReadFile(table); err == nil && strings.Contains(string(b), tmp) {
			t.Errorf("%s has mounts in %s", table, tmp)
		}
	}
}
