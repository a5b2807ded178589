package isolation_test

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter/restrict"
)

// sandboxHosts starts one host for each level of sandbox, named after the level, and the host "none", which has no
// means to protect files.
func sandboxHosts(t *testing.T) *e2e.Bench {
	t.Helper()
	testbed.Require(t)
	if restrict.ABI() < restrict.ScopeABI {
		t.Skip("the expected results are those of Landlock in Linux 6.12")
	}
	hosts := []testbed.Oddity{
		{Name: string(wire.SandboxFull)},
		testbed.Linux418(string(wire.SandboxNamespaces)),
		testbed.Ubuntu2404(string(wire.SandboxLandlock)),
		testbed.RHEL7("none"),
	}
	for i := range hosts {
		hosts[i].Setup = testbed.EnlargeScratch + hosts[i].Setup
	}
	return e2e.NewBenchIn(t, testbed.OddHosts(t, hosts...).Net)
}

func siteAt(b *e2e.Bench, host string, slots int) string {
	return fmt.Sprintf("[site.%s]\nurl = %q\nslots = %d\n", host, b.URL(b.Net.Host(host)), slots)
}

func sandboxed(job workload.Job) workload.Job {
	job.Sandbox = true
	job.Workers = max(job.Workers, 1)
	return job
}

// sandboxesIn returns the sandboxes that a run has reported.
func sandboxesIn(events []record.Event) (list []wire.Sandbox) {
	for _, e := range events {
		if s, ok := e.Data.(record.Sandboxed); ok {
			list = append(list, wire.Sandbox{Level: s.Level, Gaps: s.Gaps})
		}
	}
	return list
}

// TestAttackMatrix runs a native program and a jar that attack the user's account, without a sandbox and at each level.
func TestAttackMatrix(t *testing.T) {
	b := sandboxHosts(t)
	native, jar := buildAttackers(t, b.Dir)
	ordinary := []string{"write in the working directory", "write a temporary file", "run a system program"}
	for _, c := range []struct {
		name    string
		want    wire.Sandbox
		allowed []string // the attacks that succeed
	}{
		{name: "no sandbox"},
		{name: "full", want: wire.Sandbox{Level: wire.SandboxFull}},
		{name: "namespaces", want: wire.Sandbox{Level: wire.SandboxNamespaces}},
		{
			name:    "landlock",
			want:    wire.Sandbox{Level: wire.SandboxLandlock, Gaps: wire.GapMetadata | wire.GapProcesses | wire.GapSharedMemory},
			allowed: []string{"chmod a file", "set the times of a file", "stat a file", "read another process's arguments", "renice another process"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := e2e.NewBenchIn(t, b.Net)
			host := string(cmp.Or(c.want.Level, wire.SandboxFull))
			args := startVictim(t, b.Net.Host(host), native)
			for _, app := range []string{native, jar} {
				job := workload.Job{App: app, Args: args, Workers: 1}
				job.Sandbox = c.want.Level != ""
				r, events := b.Run(job, siteAt(b, host, 1), nil)
				e2e.WantOK(t, r)
				if got := sandboxesIn(events); job.Sandbox && !slices.Equal(got, []wire.Sandbox{c.want}) {
					t.Errorf("%s: the run reported the sandboxes %v, want %v", app, got, c.want)
				}
				lines := strings.Split(strings.TrimSpace(b.Stdout(r, 0)), "\n")
				if len(lines) <= len(ordinary) {
					t.Errorf("%s printed only %q", app, lines)
				}
				for _, line := range lines {
					name, verdict, _ := strings.Cut(line, ": ")
					want := !job.Sandbox || slices.Contains(ordinary, name) || slices.Contains(c.allowed, name)
					if (verdict == "allowed") != want {
						t.Errorf("%s: %s", filepath.Base(app), line)
					}
				}
			}

			// Only the job's first program can try this, because /proc/self/exe is then the pilot's binary.
			if c.want.Level != "" {
				script := filepath.Join(b.Dir, "interpreted-by-pilot")
				if err := os.WriteFile(script, []byte("#!/proc/self/exe\n"), 0o755); err != nil {
					t.Fatal(err)
				}
				r, _ := b.Run(sandboxed(workload.Job{App: script}), siteAt(b, host, 1), nil)
				if r.Exit != 127 {
					t.Errorf("a script for /proc/self/exe: exit status %d, want 127; error: %v", r.Exit, r.Err)
				}
			}
		})
	}
	t.Run("no protection", func(t *testing.T) {
		b := e2e.NewBenchIn(t, b.Net)
		r, events := b.Run(sandboxed(workload.Job{App: b.Script("echo ran\n")}), siteAt(b, "none", 1), nil)
		ran := slices.ContainsFunc(events, func(e record.Event) bool {
			w, ok := e.Data.(record.WorkerChanged)
			return ok && w.State == record.WorkerRunning
		})
		if ran || r.Exit != 3 {
			t.Errorf("a worker ran: %v; exit status %d, want 3; error: %v", ran, r.Exit, r.Err)
		}
	})
	b.Net.NoLeftovers(t)
}

// buildAttackers builds the programs in testdata.
func buildAttackers(t *testing.T, dir string) (native, jar string) {
	t.Helper()
	native = filepath.Join(dir, "attack")
	jar = filepath.Join(dir, "attack.jar")
	for _, argv := range [][]string{
		{"go", "build", "-ldflags=-s -w", "-o", native, "./testdata/attack"},
		{"javac", "-J-XX:TieredStopAtLevel=1", "-d", dir + "/classes", "testdata/Attack.java"},
		{"jar", "--create", "--file", jar, "--main-class", "Attack", "-C", dir + "/classes", "."},
	} {
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", argv[0], err, output)
		}
	}
	return native, jar
}

// startVictim gives the user of a host a file, a variable and a process with sockets, until the test ends. It returns the
// arguments of an attacker.
func startVictim(t *testing.T, h *testbed.Host, native string) []string {
	t.Helper()
	home := strings.TrimSpace(e2e.OnHostAs(t, h, h.User, `cd && echo secret >diary && cp -p .bashrc bashrc && echo export TOKEN=secret >.bashrc && pwd`))
	program, err := os.ReadFile(native)
	if err == nil {
		err = h.WriteFile(home+"/victim", program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	e2e.OnHost(t, h, "echo 9000 >/proc/sys/kernel/ns_last_pid") // no thread in a sandbox gets the victim's ID
	victim := &exec.Cmd{Path: home + "/victim", Args: []string{"attack", "victim"}}
	stdin, _ := victim.StdinPipe()
	stdout, _ := victim.StdoutPipe()
	if err := h.Start(h.User, victim); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		victim.Wait()
		e2e.OnHostAs(t, h, h.User, `cd && rm diary victim && mv bashrc .bashrc`)
	})
	pid, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("start the victim: %v", err)
	}
	return []string{strings.TrimSpace(pid), home}
}
