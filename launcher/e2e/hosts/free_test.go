package hosts_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// occupied is a script that makes a host report all its cores as busy while /run/occupied exists, and as
// idle afterwards, regardless of the real load of this machine. It replaces /proc/stat by a pipe, so that
// every read gets a new number, however close together two reads are.
const occupied = `
echo 99.00 99.00 99.00 9/999 99 >/run/load
mkfifo -m 644 /run/stat
touch /run/occupied
mount --bind /run/load /proc/loadavg
mount --bind /run/stat /proc/stat
(
	trap '' PIPE
	used=0
	while [ -p /run/stat ]; do
		[ ! -e /run/occupied ] || used=$((used + 1000000))
		echo "cpu  $used 0 0 0 0 0 0 0 0 0" >/run/stat || :
		sleep 0.05
	done
) >/dev/null 2>&1 &
echo $! >/run/writer
`

// TestBusyHostRunsAtLowPriority checks that a host without a free core runs a worker at the lowest priority.
func TestBusyHostRunsAtLowPriority(t *testing.T) {
	testbed.Require(t)
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	e2e.OnHost(t, farm.Plain, occupied)
	x := b.Start(workload.Job{App: b.Script("nice\n"), Workers: 1}, fmt.Sprintf("[site.plain]\nurl = %q\nuse = \"free\"\n", b.URL(farm.Plain)), nil)
	x.Await("a note that the host is busy", time.Minute, func(e record.Event) bool {
		n, ok := e.Data.(record.Noted)
		return ok && n.Site == "plain" && strings.Contains(format.WithHints(n.Text, n.Hints), "plain.use=all")
	})
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != "19\n" {
		t.Errorf("the worker's nice value is %q, want 19", got)
	}
	e2e.OnHost(t, farm.Plain, "umount /proc/stat /proc/loadavg; kill $(cat /run/writer); rm /run/occupied /run/stat /run/load /run/writer")
	farm.NoLeftovers(t)
}
