package check_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

func TestMain(m *testing.M) {
	load.Oversubscribe()
	m.Run()
}
