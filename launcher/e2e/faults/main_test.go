// This suite injects faults into runs: killed processes, network outages, interrupts and deleted files. It
// checks the recovery and the cleanup.
package faults_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
