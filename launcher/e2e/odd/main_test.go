// Jobs on hosts that are odd, each in its own way, or that are many.
package odd_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }
