package busy_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// Another user's jobs leave one slot of each node. The queue short.q is free, but too short for the tasks.
func TestGridEngineFragments(t *testing.T) {
	long.Require(t)
	t.Parallel()
	c := testbed.Clusters(t, e2e.Poppy()).Clusters[0]
	for _, node := range c.Nodes {
		c.Head.Run(t, `runuser -u bob -- qsub -b y -wd / -o /dev/null -j y -q "all.q@$1" sleep 3600`, node.Name)
	}
	c.Head.Await(t, time.Minute, `[ $(qstat -u bob -s r | grep -c all.q) = "$1" ]`, fmt.Sprint(len(c.Nodes)))

	programs := busy.Programs(t)
	b := e2e.NewBenchIn(t, c.Net)
	ctx, cancel := context.WithTimeout(t.Context(), sweepTimeout)
	defer cancel()
	cmd := c.Command(ctx, filepath.Join(programs, "zorilla"), "run", "--site", e2e.QueueURL(c), "--walltime", "5m", "--array", "1-12", "sleep", "1")
	cmd.Dir = b.Dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + b.Home, "ZORILLA_PILOT=" + filepath.Join(programs, "zorilla-pilot")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		jobs, _ := c.Jobs(t.Context())
		t.Fatalf("the sweep has failed: %v\n%s\nthe queue has:\n%s", err, out, strings.Join(jobs, "\n"))
	}

	c.Head.Run(t, "qdel -u bob")
	c.NoLeftovers(t)
}
