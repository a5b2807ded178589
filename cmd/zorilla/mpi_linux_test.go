package main

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/router"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// withMPIs returns the environment variables through which scripts find the MPI implementations and an
// example program.
func withMPIs(t *testing.T) []string {
	long.Require(t)
	testbed.Require(t, "openmpi-bin", "libopenmpi-dev", "gcc", "python3-mpi4py", "postgresql", "curl")
	here, _ := filepath.Abs(".")
	return []string{
		"SUM=" + filepath.Join(here, "../../examples/mpi/sum.c"),
		"BUILD=" + filepath.Join(here, "testdata/hosts/build.sh"),
		"OPENMPI5=" + testbed.Conda(t, "openmpi5", "openmpi=5", "mpi4py"),
		"MPICH=" + testbed.Conda(t, "mpich", "mpich"),
		"INTELMPI=" + testbed.Conda(t, "intelmpi", "impi_rt"),
	}
}

func TestMPIAtSlurm(t *testing.T) { atNodes(t, testbed.Slurm, 2, "hosts", withMPIs(t)...) }

// TestMPIOverSites runs scripts with the hosts b, c and old, whose firewalls allow only SSH. Each host is
// a site with two slots. Host c has a different user, and old has no seccomp. The scripts have these
// additional commands:
//
//	on HOST USER LINE   runs a shell command
//	outage              disconnects host c for 25 s, long enough to break its links
//	traffic             prints the total bytes and packets between host c and the outside
func TestMPIOverSites(t *testing.T) {
	env := withMPIs(t)
	wan := testbed.WideArea(t, testbed.Place{Name: "b"}, testbed.Place{Name: "c"}, testbed.Place{Name: "old"})
	e2e.WithoutSeccomp(t, wan.Host("old"))
	site := func(name, user, host string, slots int) string {
		return fmt.Sprintf("[site.%s]\nurl = 'ssh://%s@%s'\nuse = 'all'\ncores = %d\nslots = %[4]d\n", name, user, wan.Host(host).Addr, slots)
	}
	sites := site("b", "alice", "b", 2) + site("b2", "alice", "b", 2) + site("c", "bob", "c", 2) +
		site("old", "alice", "old", 2) + site("b4", "alice", "b", 4) + site("c4", "bob", "c", 4) +
		site("five", "bob", "c", 2) + fmt.Sprintf("setup = ['PATH=%s/bin:$PATH']\n", testbed.Conda(t, "openmpi5"))
	p := params(t, "testdata/wan")
	p.Cmds["on"] = func(ts *testscript.TestScript, neg bool, args []string) {
		out, err := wan.Host(args[0]).ExecAs(remoteContext(ts), args[1], "sh", "-c", args[2])
		if ts.Stdout().Write(out); (err != nil) != neg {
			ts.Fatalf("unexpected result of the shell command: %v", err)
		}
	}
	p.Cmds["outage"] = func(*testscript.TestScript, bool, []string) {
		wan.Sites[1].Cut()
		time.Sleep(25 * time.Second) //nolint:forbidigo // this is the length of the outage
		wan.Sites[1].Restore()
	}
	p.Cmds["traffic"] = func(ts *testscript.TestScript, _ bool, _ []string) {
		c := wan.Sites[1]
		sum := router.Traffic{}
		for _, other := range []*testbed.Site{wan.Local, wan.Sites[0]} {
			out := wan.Traffic(c, other)
			in := wan.Traffic(other, c)
			sum.Bytes += out.Bytes + in.Bytes
			sum.Packets += out.Packets + in.Packets
		}
		fmt.Fprintln(ts.Stdout(), sum.Bytes, sum.Packets)
	}
	runIn(t, wan.Net, p, sites, env)
}
