package clusters_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestUnusualStartupFiles runs jobs for a user with unusual settings in the startup files of the shell or of the
// scheduler's commands.
func TestUnusualStartupFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		spec       testbed.Spec
		file, text string
	}{
		{"shell", e2e.Tulip(), ".bashrc", "set -o noclobber\nset -u\numask 277\ncd /usr\nexport TMPDIR=/nowhere\n"},
		{"variables", e2e.Tulip(), ".bashrc",
			"export SCANCEL_INTERACTIVE=true SCANCEL_STATE=PENDING SQUEUE_STATES=PD SLURM_TIME_FORMAT=relative SBATCH_WAIT=1 SBATCH_ARRAY_INX=1-3\n"},
		{"requests", e2e.Poppy(), ".sge_request", "-b y -sync y -t 1-3 -S /bin/csh\n"},
		{"view", e2e.Poppy(), ".sge_qstat", "-s p\n-g c\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster, b := e2e.Cluster(t, c.spec)
			alice := cluster.Head.User
			e2e.OnHostAs(t, cluster.Head, alice, `cd && { [ ! -e "$1" ] || cp -p "$1" keep; } && printf %s "$2" >>"$1"`, c.file, c.text)
			r, _ := b.Run(workload.Job{App: b.Script("echo worked\n"), Workers: 2}, e2e.SiteOf(cluster, ""), nil)
			e2e.OnHostAs(t, cluster.Head, alice, `cd && rm -f "$1" && { [ ! -e keep ] || mv keep "$1"; }`, c.file)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 1); got != "worked\n" {
				t.Errorf("the worker printed %q", got)
			}
			cluster.NoLeftovers(t)
		})
	}
}
