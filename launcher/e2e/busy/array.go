package busy

import (
	"fmt"
	"testing"
	"time"
)

// An Array is a sweep that has been submitted as a job array.
type Array struct {
	site  *Site
	sweep Sweep
	began time.Time
}

// SbatchFlags returns the flags with which sbatch requests the resources of one task.
func (s Sweep) SbatchFlags() []string {
	var flags []string
	if s.Minutes > 0 {
		flags = append(flags, fmt.Sprint("--time=", s.Minutes))
	}
	if s.Cores > 0 {
		flags = append(flags, fmt.Sprint("--cpus-per-task=", s.Cores))
	}
	if s.MemoryMiB > 0 {
		flags = append(flags, fmt.Sprint("--mem=", s.MemoryMiB))
	}
	return flags
}

// SubmitArray submits the sweep as a job array. It returns an error if sbatch refuses that.
func (s *Site) SubmitArray(t testing.TB, w Sweep) (*Array, error) {
	t.Helper()
	const program = recordDir + "/work"
	s.Head.Run(t, `printf %s "$1" >"$2"; chmod 755 "$2"`, w.script(), program)

	argv := []string{"sbatch", "-Q", "-D", "/", "-o", "/dev/null", fmt.Sprint("--array=1-", w.Tasks), "--wrap", program + " $SLURM_ARRAY_TASK_ID"}
	began := time.Now()
	_, err := s.Head.ExecAs(t.Context(), s.Head.User, append(argv, w.SbatchFlags()...)...)
	if err != nil {
		return nil, err
	}
	return &Array{site: s, sweep: w, began: began}, nil
}

// Wait waits for the array. The result's time is from the submission to the end of the last task, however late Wait is called.
func (a *Array) Wait(t testing.TB) Result {
	t.Helper()
	took, err := a.site.awaitTasks(t, a.sweep, a.began)
	return a.site.result(t, took, err)
}
