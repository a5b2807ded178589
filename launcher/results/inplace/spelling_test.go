package inplace

import (
	"testing"

	"github.com/zorilla-grid/zorilla/staging/codefile"
)

func TestGuardsSeeThroughSpellings(t *testing.T) {
	for _, name := range []string{".ßh", ".ſſh", ".ENVRC.", "pyvenv.cfg:stream"} {
		if forbiddenName(name) == "" {
			t.Errorf("%q is allowed", name)
		}
	}
	if !codefile.IsName("Makeﬁle") {
		t.Error("a ligature hides a makefile")
	}
	if loaded := (Loaded{Patterns: []string{"r\u00e9glages.dat"}}); !loaded.has("RE\u0301GLAGES.DAT") {
		t.Error("another case and Unicode form hide a file that a script loads")
	}
}
