package workload_test

import (
	"os"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
)

func TestMain(m *testing.M) { os.Exit(hermetic.WithOwnCache(m.Run)) }
