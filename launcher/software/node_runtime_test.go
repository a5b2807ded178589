package software

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// If conda cannot supply the user's Node.js, a host may use its own only if that has the same major version.
func TestHostWithOtherNode(t *testing.T) {
	skip.UnlessUnix(t, "the programs are shell scripts")
	bin := t.TempDir()
	writeFiles(t, bin, map[string]string{"node": "#!/bin/sh\necho v99.1.0\n", "micromamba": "#!/bin/sh\nexit 1\n"})
	sh(t, bin, "chmod +x node micromamba")
	newPrivateChannel(t).useWith(filepath.Join(bin, "micromamba"))
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))

	for version, refused := range map[string]bool{"v98.0.0": true, "v99.0.0": false} {
		programs := t.TempDir() // there is no npm
		writeFiles(t, programs, map[string]string{"node": "#!/bin/sh\necho " + version + "\n"})
		sh(t, programs, "chmod +x node; ln -s /bin/sh sh")

		h := newHost(t)
		h.env = []string{"PATH=" + programs}
		if _, err := h.install(find(t, t.TempDir(), "node -p 1", nil)); (err != nil) != refused {
			t.Errorf("a host with %s: got %v, want refused = %t", version, err, refused)
		}
	}
}
