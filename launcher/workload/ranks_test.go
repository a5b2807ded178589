package workload_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestRanksPerWorker(t *testing.T) {
	dir := newProject(t)
	for _, c := range []struct {
		line    string
		workers int // 0 means a sweep
		want    int
	}{
		{"./app.sh", 0, 0},
		{"mpirun --version; mpirun -np 2 ./app.sh", 0, 2},
		{"mpirun -np 4 ./app.sh; if true; then mpiexec -n 6 ./app.sh; fi", 0, 6},
		{"mpirun ./app.sh", 0, wire.MaxCores},
		{"mpirun -np {} ./app.sh", 0, wire.MaxCores},
		{"mpirun -np $(nproc) ./app.sh", 0, 0},
		{"make -j$(nproc); mpirun ./app.sh", 0, wire.MaxCores},
		{"make -j$(nproc); mpirun -np {} ./app.sh", 0, wire.MaxCores},
		{"mpirun -np $N ./app.sh", 0, wire.MaxCores},
		{"mpirun -np 4 ./app.sh", 1, 4},
		{"mpirun -np 5 ./app.sh", 2, 3},
		{"mpirun ./app.sh", 2, 0},
	} {
		spec := workload.Spec{Dir: dir, Command: []string{c.line}, Workers: c.workers, Once: c.workers > 1, Packages: "none"}
		if c.workers == 0 {
			spec.Array = []string{"1-2"}
		}
		if got := resolve(t, spec, workload.Target{Remote: true}).Ranks; got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
