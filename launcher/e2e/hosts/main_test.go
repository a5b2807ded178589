// This suite runs jobs on real hosts over SSH. It covers programs, inputs, logins and scratch directories.
package hosts_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
