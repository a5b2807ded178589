// Package busy_test compares a sweep with a job array, on real schedulers that have limits and other users.
package busy_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
