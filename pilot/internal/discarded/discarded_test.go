package discarded_test

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
)

// A job that installs a package in its image has not lost a result.
func TestInstalledSoftwareIsNoResult(t *testing.T) {
	const written = `usr/bin/jq usr/lib/libjq.so usr/share/doc/jq/copyright usr/local/bin/tqdm usr/local/lib/R/site-library/p/INDEX
		root/R/x86_64-pc-linux-gnu-library/4.5/p/INDEX root/go/pkg/mod/m/a.go
		root/R/fit.rds usr/src/app/out.csv`
	layer := fstest.MapFS{}
	for name := range strings.FieldsSeq(written) {
		layer[name] = &fstest.MapFile{Data: []byte("x")}
	}

	got := discarded.Find(layer, "/", time.Time{}, nil)
	want := []string{"/root/R/fit.rds", "/usr/src/app/out.csv"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
