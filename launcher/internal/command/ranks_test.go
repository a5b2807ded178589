package command_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

func TestParseMPILaunch(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]int{
		"mpirun -np 4 app":                                    4,
		"mpirun --np 4 app":                                   4,
		"mpirun --np=4 app":                                   4,
		"mpirun -c 4 app":                                     4,
		"mpirun --n 4 app":                                    4,
		"/opt/bin/mpiexec -n 4 app -n 9":                      4,
		"mpirun app -np 4":                                    0,
		"mpirun -- -np 4":                                     0,
		"mpirun --oversubscribe --bind-to none -np 4 app":     4,
		"mpirun --mca btl self,tcp -x A -np 4 app":            4,
		"mpiexec -genv A -n -ppn 2 -n 6 app":                  6,
		"mpiexec -genv A=1 -n 6 app":                          6,
		"mpirun -N 2 app":                                     0,
		"mpirun -np 1 master -n 7 : -wdir /tmp -np 3 servant": 4,
		"mpirun -np 2 a : b":                                  0,
		"mpirun -np many app":                                 0,
		"mpirun -np -4 app":                                   0,
		"mpirun -np":                                          0,
		"mpirun":                                              0,
	} {
		got := command.ParseMPILaunch(strings.Fields(line))
		if got.Ranks != want || got.Hosts {
			t.Errorf("%s: got %+v, want %d ranks and no hosts", line, got, want)
		}
	}
	got := command.ParseMPILaunch(strings.Fields("mpirun --hostfile hosts -np 4 app"))
	if got.Ranks != 4 || !got.Hosts {
		t.Errorf("with a host file: got %+v, want 4 ranks and hosts", got)
	}
}
