// Package isolation_test tests sandboxes, container images and virtual machines with real tools and servers.
package isolation_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
