package check_test

import (
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

func TestMain(m *testing.M) {
	load.Oversubscribe()
	os.Exit(hermetic.WithOwnCache(m.Run))
}
