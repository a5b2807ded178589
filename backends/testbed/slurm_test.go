package testbed_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func tulip() testbed.Spec {
	return testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 4}
}

// as runs a shell script on a host as alice.
func as(t *testing.T, h *testbed.Host, script string) (string, error) {
	t.Helper()
	out, err := h.ExecAs(within(t, time.Minute), "alice", "sh", "-c", script)
	return strings.TrimSpace(string(out)), err
}

// must is like as, but fails the test if the script fails.
func must(t *testing.T, h *testbed.Host, script string) string {
	t.Helper()
	out, err := as(t, h, script)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestSlurm(t *testing.T) {
	t.Parallel()
	started := time.Now()
	c := testbed.SharedCluster(t, tulip())
	t.Logf("starting the cluster took %v", time.Since(started))

	t.Run("a job on all nodes", func(t *testing.T) {
		out := must(t, c.Head, `srun -N4 -l sh -c 'echo $(hostname) $(id -un)' | sort`)
		for _, h := range c.Nodes {
			if !strings.Contains(out, h.Name+" alice") {
				t.Errorf("no output from %s in %q", h.Name, out)
			}
		}
		c.NoLeftovers(t)
	})
	t.Run("nodes reach their head only", func(t *testing.T) {
		connect := `for a in ` + c.Head.InnerAddr + ` ` + c.Head.Addr + ` ` + c.Grid().Plain.Addr + `; do
			timeout 3 bash -c "exec 3<>/dev/tcp/$a/22" 2>/dev/null && printf yes || printf no; done`
		if got := must(t, c.Nodes[0], connect); got != "yesnono" {
			t.Errorf("connections to the head's inner address, its outer address and another host: got %s, want yesnono", got)
		}
	})
	t.Run("home is not shared", func(t *testing.T) {
		must(t, c.Head, "touch mark")
		if out := must(t, c.Nodes[0], "ls"); out != "" {
			t.Errorf("the node's home directory contains %q, want nothing", out)
		}
		must(t, c.Head, "rm mark")
	})
	t.Run("limits", func(t *testing.T) {
		for name, s := range map[string]struct{ args, want string }{
			"partition":  {"-p nope", "invalid partition specified: nope"},
			"constraint": {"-C nope", "Invalid feature specification"},
			"time":       {"-p short -t 10", "PartitionTimeLimit"},
			"nodes":      {"-N 9", "PartitionConfig"},
			"account":    {"-p members -A bio", "account not known"},
			"down":       {"-p down", "PartitionDown"},
		} {
			if name == "account" && !c.ChecksAccounts(t) {
				continue
			}
			out, _ := as(t, c.Head, `id=$(sbatch --parsable -o /dev/null `+s.args+` --wrap true 2>&1) || { echo "$id"; exit; }
				for i in $(seq 100); do
					reason=$(squeue -h -j $id -o %R)
					case $reason in *'`+s.want+`'*) break ;; esac
					sleep 0.1
				done
				echo "$reason"`)
			if !strings.Contains(out, s.want) {
				t.Errorf("%s: %q, want %q", name, out, s.want)
			}
		}
		must(t, c.Head, "scancel -u alice")
		c.NoLeftovers(t)
	})
	t.Run("GPUs", func(t *testing.T) {
		out := must(t, c.Head, `srun --gpus=1 sh -c 'echo $(hostname) $CUDA_VISIBLE_DEVICES'`)
		if want := c.Nodes[3].Name + " 0"; out != want {
			t.Errorf("%q, want %q", out, want)
		}
	})
}

// Crashes and restarts of hosts are tested with the backends, in package queuetest.
func TestSlurmFaults(t *testing.T) {
	t.Parallel()
	c := testbed.SharedCluster(t, tulip())
	t.Run("full", func(t *testing.T) {
		free := c.Fill(t, time.Minute)
		id := must(t, c.Head, "sbatch --parsable -D / -o /dev/null --wrap true")
		state := func(want string) {
			t.Helper()
			eventually(t, "the job is "+want, func() bool {
				out, _ := as(t, c.Head, "squeue -h -t all -o %T -j "+id)
				return out == want
			})
		}
		state("PENDING")
		free()
		state("COMPLETED")
		c.NoLeftovers(t)
	})
	t.Run("wrapper", func(t *testing.T) {
		undo := c.Wrap(t, c.Head, "squeue", `echo "*** maintenance on Monday ***"; exec "$real" "$@"`)
		if out := must(t, c.Head, "squeue -h"); out != "*** maintenance on Monday ***" {
			t.Errorf("the wrapped command printed %q, want the banner", out)
		}
		undo()
		if out := must(t, c.Head, "squeue -h"); out != "" {
			t.Errorf("the unwrapped command printed %q, want nothing", out)
		}
	})
	t.Run("quota", func(t *testing.T) {
		t.Cleanup(func() { c.NoLeftovers(t) })
		c.QuotaFull(t, c.Head)
		if out, err := as(t, c.Head, "echo x >file"); err == nil {
			t.Errorf("writing to a full home directory succeeded: %s", out)
		}
	})
}

func TestWalledAndShared(t *testing.T) {
	t.Parallel()
	c := testbed.SharedCluster(t, testbed.Spec{Name: "iris", System: testbed.Slurm, Nodes: 2, Firewalled: true, Shared: "/shared"})
	if out, err := as(t, c.Nodes[0], "timeout 1 bash -c 'exec 3<>/dev/tcp/"+c.Head.InnerAddr+"/22'"); err == nil {
		t.Errorf("a node connected to its head node through the firewall: %s", out)
	}
	must(t, c.Head, `cat >/shared/job <<'EOF'
#!/bin/sh
echo "from $(hostname)" >/shared/out
read line </shared/fifo
#!/bin/sh
echo "from $(hostname)" >/shared/out
until [ -e /shared/go ]; do sleep 0.1; done
EOF
	sbatch -N2 -o /dev/null /shared/job`)
	eventually(t, "the job writes a file", func() bool {
		out, _ := as(t, c.Head, "cat /shared/out")
		return out == "from "+c.Nodes[0].Name
	})
	// srun's own connections pass through the firewall.
	id := must(t, c.Head, "squeue -h -o %i")
	if out := must(t, c.Head, "echo hello | srun --overlap --jobid "+id+" -N1 -n1 sh -c 'cat; hostname'"); out != "hello\n"+c.Nodes[0].Name {
		t.Errorf("inside the job: %q", out)
	}
	must(t, c.Nodes[0], `touch /shared/go
		while [ "$(squeue -h)" ]; do sleep 0.1; done
		rm /shared/*`)
	c.NoLeftovers(t)
}

func TestSlurmLargeNodes(t *testing.T) {
	t.Parallel()
	spec := testbed.Spec{Name: "tulip", System: testbed.Slurm, Nodes: 1, Cores: 32, MemoryMiB: 64000, PrivateTmp: true}
	c := testbed.Clusters(t, spec).Clusters[0]

	got := must(t, c.Head, `sinfo -h -p batch -o '%c %m'`)
	if got != "32 64000" {
		t.Errorf("the node's cores and memory are %q, want 32 and 64000", got)
	}
	got = must(t, c.Head, `srun -c 32 sh -c '[ $(nproc) -lt 32 ] || echo enough'`)
	if got != "enough" {
		t.Error("a job sees fewer than 32 processors")
	}

	must(t, c.Head, `srun touch /tmp/first`)
	got = must(t, c.Head, `srun ls -A /tmp`)
	if got != "" {
		t.Errorf("a new job finds %q in /tmp, want nothing", got)
	}
	c.NoLeftovers(t)
}
