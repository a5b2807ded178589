package hub

import (
	"runtime"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A hub asks for the fallbacks that its own host would need, and for no others.
func TestGuessFallbacks(t *testing.T) {
	t.Parallel()
	static := wire.Binary{Name: "static", Machine: runtime.GOARCH}
	sim := wire.Binary{Name: "sim", Machine: runtime.GOARCH, Imports: []wire.Import{{Name: "libown.so"}}}
	p := &wire.Program{Java: 999, Packages: []wire.Layer{
		{Name: wire.Digest{1}},
		{Name: wire.Digest{2}, Needs: &wire.Needs{Java: 1}},
		{Name: wire.Digest{3}, Needs: &wire.Needs{Programs: []wire.Binary{static}}},
		{Name: wire.Digest{4}, Needs: &wire.Needs{Programs: []wire.Binary{sim}, Libraries: []wire.Binary{{Name: "libown.so", Own: true}}}},
	}}
	got := make(map[byte][]string)
	for _, want := range guessFallbacks(t.Context(), p) {
		got[want.Layer[0]] = want.Lacks
	}
	if d := cmp.Diff(map[byte][]string{2: {"Java 999"}, 4: {"libown.so"}}, got); d != "" {
		t.Errorf("requests by layer (-want +got):\n%s", d)
	}
}
