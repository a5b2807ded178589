// This suite lets another user of a host, the neighbour, create every path again as soon as Zorilla has removed
// it. Nothing of the neighbour's may be run, collected or signalled, and the run must still finish.
//
// The tests know Zorilla only by its command line. It runs as alice, and the neighbour is bob. Every scenario
// has its own hosts, one of which is alice's machine.
package neighbours_test

import (
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }
