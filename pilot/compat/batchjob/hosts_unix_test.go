//go:build unix

package batchjob

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
)

func TestStepDistributesProcesses(t *testing.T) {
	t.Setenv("SLURM_NTASKS", "")
	plan := &mpi.Plan{Workers: []mpi.Worker{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	for _, tt := range []struct {
		options                   map[string]string
		nodes, processes, perNode int
		want                      string
	}{
		{want: "a1 b1 c1 "},
		{processes: 4, want: "a2 b1 c1 "},
		{processes: 4, perNode: 2, want: "a2 b2 "},
		{options: map[string]string{"exclude": "a"}, nodes: 1, perNode: 3, want: "b3 "},
		{options: map[string]string{"relative": "2"}, nodes: 2, want: ""}, // too few nodes
	} {
		s := &step{plan: plan}
		_, err := s.distribute(tt.options, tt.nodes, tt.processes, tt.perNode, 2)

		got := ""
		for _, n := range s.Nodes {
			got += fmt.Sprintf("%s%d ", n.Name, n.Processes)
		}
		if got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("%+v: got %q, %v", tt, got, err)
		}
	}
}

// A task finds the list of hosts as the scheduler would write it, and an intact list is not written again.
func TestHostsFileIsWrittenOnlyIfItDiffers(t *testing.T) {
	alloc := &Allocation{dir: jobDir(t.TempDir())}
	file := alloc.dir.file(hostsName)
	err := errors.Join(os.WriteFile(file, []byte("edited\n"), 0o600), alloc.writeHosts())
	text, _ := os.ReadFile(file)
	if err != nil || string(text) != host()+"\n" {
		t.Fatalf("got %q, %v; want this host", text, err)
	}

	old := time.Unix(1e9, 0)
	if err := errors.Join(os.Chtimes(file, old, old), alloc.writeHosts()); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(file)
	if err != nil || !info.ModTime().Equal(old) {
		t.Errorf("the file was written again (%v)", err)
	}
}
