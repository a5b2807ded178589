package staging_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/staging"
)

// A link brings a temporary file of the program, and never a file that it reaches through that directory.
func TestLinksToTemporaryFiles(t *testing.T) {
	skip.UnlessShell(t)
	forEachMethod(t, func(t *testing.T, method string) {
		private := t.TempDir()
		write(t, private+"/key", []byte("private"), 0o600)
		s := newSpace(t, method, t.TempDir(), "")

		temp := scratch(t)
		sel := selecting(t, "best", "dir", "escapes", "climbs", "pipe", "whole", "chain")
		sel.Temp = staging.Temporary{Dir: temp, Aliases: []string{temp}, Clear: func() error { return os.RemoveAll(temp) }}
		if method == byOverlayfs {
			temp = filepath.Join(s.project, "../../..", staging.TempDir)
			sel.Temp = staging.Temporary{Aliases: []string{temp}}
		}

		s.run("T='" + temp + "' P='" + private + `'; mkdir -p "$T/d"; echo 7 >"$T/d/e7"; mkfifo "$T/pipe"
			ln -s "$P" "$T/out"; ln -s "$P/key" "$T/d/key"; ln -s "../../../../../../../../../..$P/key" "$T/up"
			ln -s "$T/d/e7" best; ln -s "$T/d" dir; ln -s "$T/d/e7" unselected
			ln -s "$T/out/key" escapes; ln -s "$T/up" climbs; ln -s "$T/pipe" pipe; ln -s "$T" whole; ln -s escapes chain`)
		to, moved := s.reset(sel)

		want := map[string]string{
			"best":    "7\n",
			"dir":     "/",
			"dir/e7":  "7\n",
			"dir/key": "-> " + private + "/key",
			"escapes": "-> " + temp + "/out/key",
			"climbs":  "-> " + temp + "/up",
			"pipe":    "-> " + temp + "/pipe",
			"whole":   "-> " + temp,
			"chain":   "-> escapes",
		}
		if diff := cmp.Diff(want, listing(t, to)); diff != "" {
			t.Errorf("results (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff([]string{"escapes", "climbs", "pipe", "whole", "chain"}, moved.Unmatched); diff != "" {
			t.Errorf("unmatched patterns (-want +got):\n%s", diff)
		}
		s.run(`test -z "$(ls -A)"; test ! -e '` + temp + `'`)
	})
}
