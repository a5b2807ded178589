// This suite runs jobs on hosts with unusual configurations, and on large numbers of hosts.
package unusualhosts_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
