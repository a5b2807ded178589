// This suite has the benchmarks behind the figures in the README. Each figure is measured next to its
// baseline in the same run.
package benchmarks_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
