// This suite runs jobs on real batch schedulers, and injects faults into them.
package clusters_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
