package hosts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestOneSSHHost(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	r, _ := b.Run(workload.Job{App: b.Script("echo rank $ZORILLA_RANK of $ZORILLA_SIZE; id -un; echo oops >&2\n"), Workers: 2},
		"[site.plain]\nurl = \""+b.URL(farm.Plain)+"\"\nslots = 2\n", nil)
	e2e.WantOK(t, r)
	for rank := range 2 {
		if got, want := b.Stdout(r, rank), fmt.Sprintf("rank %d of 2\nalice\n", rank); got != want {
			t.Errorf("rank %d printed %q, want %q", rank, got, want)
		}
	}
	farm.NoLeftovers(t)
}

// everySite returns a sites file with this machine and every kind of host in the farm.
func everySite(b *e2e.Bench) string {
	return fmt.Sprintf(`
[defaults]
slots = 1
[site.here]
url = "local:"
[site.plain]
url = %q
[site.cluster]
url = %q
hosts = ["inner[1-2]"]
[site.closed]
url = %q
hosts = ["inner3"]
`, b.URL(b.Farm.Plain), b.URL(b.Farm.Bastion), b.URL(b.Farm.NoForward))
}

func TestManySites(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	input := filepath.Join(b.Dir, "data.txt")
	if err := os.WriteFile(input, []byte(strings.Repeat("zorilla\n", 1000)), 0o644); err != nil {
		t.Fatal(err)
	}
	job := workload.Job{
		App:           b.Script("wc -l < data.txt\necho $ZORILLA_HOSTNAME\necho $ZORILLA_RANK > result-$ZORILLA_RANK.txt\n"),
		Workers:       5,
		Inputs:        []workload.Input{{Src: input}},
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"result-*"}},
	}
	r, _ := b.Run(job, everySite(b), nil)
	e2e.WantOK(t, r)
	hosts := make(map[string]bool)
	for rank := range 5 {
		lines := strings.Fields(b.Stdout(r, rank))
		if len(lines) != 2 || lines[0] != "1000" {
			t.Errorf("rank %d printed %q", rank, lines)
			continue
		}
		hosts[lines[1]] = true
		got, err := os.ReadFile(filepath.Join(r.Out, record.WorkerName(rank), fmt.Sprintf("result-%d.txt", rank)))
		if err != nil || string(got) != fmt.Sprintf("%d\n", rank) {
			t.Errorf("rank %d wrote %q, error %v", rank, got, err)
		}
	}
	if len(hosts) != 5 {
		t.Errorf("workers ran on %v, want five hosts", hosts)
	}
	network, err := record.ReadOverlay(r.State)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range r.Report.Workers {
		hasTraffic := func(l record.OverlayLink) bool { return (l.A == w.Node || l.B == w.Node) && l.AToB > 0 && l.BToA > 0 }
		if !slices.ContainsFunc(network.Links, hasTraffic) {
			t.Errorf("the saved network has no traffic for the pilot on %s: %+v", w.Host, network)
		}
	}
	farm.NoLeftovers(t)
}

// TestInnerWithoutHub reaches an inner host through a login host that runs no hub and forbids forwarding.
// The only remaining route is a command on the login host that relays the bytes.
func TestInnerWithoutHub(t *testing.T) {
	testbed.Require(t)
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	r, _ := b.Run(workload.Job{App: b.Script("uname -n\n"), Workers: 1},
		fmt.Sprintf("[site.closed]\nurl = %q\nhosts = [\"inner3\"]\nslots = 1\nhub = \"none\"\n", b.URL(farm.NoForward)), nil)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "inner3\n" {
		t.Errorf("the worker printed %q", got)
	}
	farm.NoLeftovers(t)
}
