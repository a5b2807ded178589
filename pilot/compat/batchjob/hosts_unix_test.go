//go:build unix

package batchjob

import (
	"fmt"
	"testing"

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
