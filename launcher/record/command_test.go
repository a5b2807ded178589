package record_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestMaskSecrets(t *testing.T) {
	got := record.MaskSecrets(strings.Fields("run --env A=1 -env=B=2 --env C --set setup=T=3 --set=a.org.setup=4 --set queue=long setup=5"))
	want := strings.Fields("run --env A=... -env=B=... --env C --set setup=... --set=a.org.setup=... --set queue=long setup=5")
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
