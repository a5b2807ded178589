// Jobs on real hosts over SSH: programs, inputs, logins, scratch, hosts that are odd.
package hosts_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
