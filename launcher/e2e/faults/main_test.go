// Faults under a run: what is killed, cut off, interrupted, wiped, and what is left then.
package faults_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
