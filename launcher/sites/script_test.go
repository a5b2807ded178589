package sites

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

func TestPilotTime(t *testing.T) {
	const h, m = time.Hour, time.Minute
	for _, c := range []struct {
		site         Site
		worker, most time.Duration
		sweep        bool
		want         time.Duration
	}{
		{Site{}, 0, h, false, 0},
		{Site{Walltime: 2 * h}, h, 0, false, 2 * h},
		{Site{StopBefore: 5 * m}, h, 0, false, h + 6*m},
		{Site{}, h, h, false, h},
		{Site{}, 2 * h, h, false, 2 * h},
		{Site{}, h, 24 * h, true, 4*h + m},
	} {
		if got := c.site.PilotTime(c.worker, c.most, c.sweep); got != c.want {
			t.Errorf("workers of %v, a queue of %v: pilots ask for %v, want %v", c.worker, c.most, got, c.want)
		}
	}
}

// A queue is asked for what a script asks for, unless the sites file says otherwise.
func TestSizedForScript(t *testing.T) {
	script := jobscript.Read("#SBATCH -p short -A stars --signal=USR1@90", jobscript.Flags{})[0]
	needs := Needs{Workers: 300, Elastic: true, Cores: 2, Memory: 1 << 30, Script: script}
	for want, site := range map[string]Site{
		"32 x 2 cores, 1 GB, 3m0s, [partition short account stars]": {},
		"3 x 8 cores, 4 GB, 1m0s, [account stars]":                  {File: "sites.toml", Pilots: 3, Cores: 8, Queue: "long", StopBefore: time.Minute},
	} {
		site.Kind = gat.Kind{Queue: "slurm"}
		s, _ := site.Sized(needs)
		if got := fmt.Sprintf("%d x %d cores, %d GB, %v, %v", s.Pilots, s.Cores, s.Memory>>30, s.StopBefore, s.Names); got != want {
			t.Errorf("asks for %s, want %s", got, want)
		}
	}
}
